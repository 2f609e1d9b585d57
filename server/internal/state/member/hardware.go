package member

import (
	"slices"
	"strings"

	"lock_gulmd/proto/names"
)

// hardwareKinds are the kinds of parts in a description of hardware, which is a list of
// KIND=VALUE separated by spaces. A machine may have several parts of a kind. What a process
// could not find out is missing.
var hardwareKinds = [...]string{"name=", "uuid=", "mac="}

// SameMachine reports whether two descriptions of hardware are known to be of one machine: at
// least one kind is known to both, and no kind differs.
func SameMachine(a, b string) bool {
	match, differ := compareHardware(a, b)
	return match && !differ
}

// OtherMachine reports whether two descriptions of hardware are known to be of two machines:
// a kind differs, and none matches.
func OtherMachine(a, b string) bool {
	match, differ := compareHardware(a, b)
	return differ && !match
}

// compareHardware reports whether a kind that both descriptions have matches, and whether one
// differs. A kind matches if one part is in both: a network adapter may have been replaced.
func compareHardware(a, b string) (match, differ bool) {
	for _, kind := range hardwareKinds {
		ofA, ofB := partsOf(a, kind), partsOf(b, kind)
		if len(ofA) == 0 || len(ofB) == 0 {
			continue
		}
		if slices.ContainsFunc(ofA, func(part string) bool { return slices.Contains(ofB, part) }) {
			match = true
		} else {
			differ = true
		}
	}
	return match, differ
}

// partsOf returns the parts of one kind.
func partsOf(hardware, kind string) []string {
	return slices.DeleteFunc(strings.Fields(hardware), func(part string) bool { return !strings.HasPrefix(part, kind) })
}

// IsPhysical reports whether the machine of the node's present or last incarnation is known to be physical.
func (n *Node) IsPhysical() bool {
	return names.IsPhysical(n.Hardware) && !FoundVirtual.IsOf(n, n.Incarnation)
}

// learnHardware adds the kinds that a later session of the incarnation knows: some can be
// read by root only.
func (n *Node) learnHardware(hardware string) {
	for _, kind := range hardwareKinds {
		if len(partsOf(n.Hardware, kind)) > 0 {
			continue
		}
		more := strings.Join(append([]string{n.Hardware}, partsOf(hardware, kind)...), " ")
		if more = strings.TrimSpace(more); len(more) <= MaxHardware {
			n.Hardware = more
		}
	}
}
