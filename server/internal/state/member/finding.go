package member

import (
	"slices"
	"strconv"
	"strings"
)

// Some facts about a node have no field in the ledger. Each is kept as an Outlet that no configuration has, so that
// servers of level 1 store it too, and none shows it:
//
//	fact                       Device        Print                   Plug
//	a fence found it on        ""            "found/on"              the incarnation
//	a fence found it off       ""            "found/off"             the incarnation
//	a login said it is virtual ""            "found/virtual"         the incarnation
//	its sbd has answered       the outlet's  the outlet's + "/sbd"   the session
//	a fence sent it an off     the outlet's  the outlet's + "/off"   the incarnation; Power has the grade of the off
//	a method left it running   ""            the method's + "/ran"   the incarnation
//
// The ledger has one Outlet for each Device and Print, so it keeps the newest of each.

// Finding is what the master has found out about the machine of an incarnation. The values stand in the log.
type Finding string

// The findings.
const (
	FoundOn Finding = "found/on"
	// FoundOff is also for a machine whose devices did not answer.
	FoundOff Finding = "found/off"
	// FoundVirtual is for a machine whose first login did not say that it is virtual, as no login of release 0.5.0 does.
	FoundVirtual Finding = "found/virtual"
)

// sbdSuffix follows the Print of a real outlet, which has only hexadecimal digits.
const sbdSuffix = "/sbd"

// Outlet returns the record of the finding for an incarnation, for SeeOutlets. stamp is unix milliseconds.
func (f Finding) Outlet(incarnation uint64, stamp int64) Outlet {
	return numberOutlet("", string(f), incarnation, stamp)
}

// IsOf reports whether the node's newest finding of this kind is about an incarnation.
func (f Finding) IsOf(n *Node, incarnation uint64) bool {
	number, found := n.Ledger.numberAt("", string(f))
	return found && number == incarnation
}

// SBDOutlet returns the record, for SeeOutlets, that the sbd behind an outlet has answered a ping that began in a session.
// Session 0 withdraws the answer. device and fingerprint are the outlet's Device and Print, and stamp is unix milliseconds.
func SBDOutlet(device, fingerprint string, session uint64, stamp int64) Outlet {
	return numberOutlet(device, fingerprint+sbdSuffix, session, stamp)
}

// SBDSession returns the session of the newest SBDOutlet for an outlet, 0 if there is none.
func (l *Ledger) SBDSession(device, fingerprint string) uint64 {
	session, _ := l.numberAt(device, fingerprint+sbdSuffix)
	return session
}

// offSuffix is like sbdSuffix. offPrefix precedes the grade, so that none is taken for an answer.
const (
	offSuffix = "/off"
	offPrefix = "off: "
)

// OffOutlet returns the record, for SeeOutlets, of the off that the fence of an incarnation has sent to an outlet. grade is a
// fence.Off. device and fingerprint are the outlet's Device and Print, and stamp is unix milliseconds.
func OffOutlet(device, fingerprint string, incarnation uint64, grade string, stamp int64) Outlet {
	o := numberOutlet(device, fingerprint+offSuffix, incarnation, stamp)
	o.Power = offPrefix + grade
	return o
}

// Offs returns the grade of the newest OffOutlet of each outlet, by its fingerprint, if that is about an incarnation.
func (l *Ledger) Offs(incarnation uint64) map[string]string {
	grades := map[string]string{}
	for _, o := range l.Outlets {
		if fingerprint, isOff := strings.CutSuffix(o.Print, offSuffix); isOff && o.Plug == strconv.FormatUint(incarnation, 10) {
			grades[fingerprint] = strings.TrimPrefix(o.Power, offPrefix)
		}
	}
	return grades
}

// ranSuffix is like sbdSuffix, for the fingerprint of a method.
const ranSuffix = "/ran"

// RefutedOutlet returns the record, for SeeOutlets, that an incarnation has kept running after a method had succeeded. stamp is unix milliseconds.
func RefutedOutlet(fingerprint string, incarnation uint64, stamp int64) Outlet {
	return numberOutlet("", fingerprint+ranSuffix, incarnation, stamp)
}

// IsRefuted reports whether the ledger has the RefutedOutlet of a method for an incarnation.
func (l *Ledger) IsRefuted(fingerprint string, incarnation uint64) bool {
	number, found := l.numberAt("", fingerprint+ranSuffix)
	return found && number == incarnation
}

// numberOutlet returns an Outlet that only carries a number. It is neither on nor off, so it never becomes On or Wrong.
func numberOutlet(device, name string, number uint64, stamp int64) Outlet {
	return Outlet{Device: device, Print: name, Plug: strconv.FormatUint(number, 10), Power: powerAnswers, Stamp: stamp}
}

// numberAt returns the number of a numberOutlet, and whether the ledger has one.
func (l *Ledger) numberAt(device, name string) (number uint64, found bool) {
	i := slices.IndexFunc(l.Outlets, func(o Outlet) bool { return o.Device == device && o.Print == name })
	if i < 0 {
		return 0, false
	}
	number, err := strconv.ParseUint(l.Outlets[i].Plug, 10, 64)
	if err != nil {
		return 0, false
	}
	return number, true
}
