package join

import (
	"bytes"
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"slices"

	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/proto/identity"
)

// action is what join does with an item.
type action int

const (
	leave   action = iota // it says what the bundle says, or is none of join's business
	keep                  // it was edited here
	replace               // join has written it
	guess                 // an earlier release seems to have: it is replaced, and a copy is kept
)

// backupSuffix names the copy for guess.
const backupSuffix = ".before-join"

const adviceOutdated = `use the current bundle: in the operator's directory, run "gulm_tool config pull ./" and "gulm_tool cert bundle"`

// planItems decides what becomes of the configuration.
func (p *plan) planItems() (err error) {
	if p.record, err = p.readRecord(); err != nil {
		return err
	}
	for _, r := range p.roles {
		if r.offered {
			items, err := p.itemsOf(r)
			if err != nil {
				return err
			}
			p.items = append(p.items, items...)
		}
	}
	for _, it := range p.items {
		it.action = p.decide(it)
	}
	return p.checkOrder()
}

// checkOrder drops the items of a bundle that is not known to be the newest. Its credentials may still be.
func (p *plan) checkOrder() error {
	offered, installed := p.bundle.Order(), p.record.Revision
	order := offered.Compare(installed)
	if slices.Contains(p.record.Former, offered.ClusterID) {
		order = -1
	}
	fresh := !slices.ContainsFunc(p.roles, func(r *role) bool { return r.joined })
	if order > 0 || order == 0 && offered.Edited != 0 || fresh && installed.Edited == 0 {
		if p.restored = offered.ClusterID != "" && offered.ClusterID != installed.ClusterID; p.restored && installed.ClusterID != "" {
			p.record.Former = append(p.record.Former, installed.ClusterID)
		}
		p.record.Revision = offered
		return nil
	}
	differs := slices.ContainsFunc(p.items, func(it *item) bool { return (it.role.joined || order < 0) && it.action != leave })
	p.items = slices.DeleteFunc(p.items, func(it *item) bool { return it.role.joined })
	p.outdated = order < 0
	older := fmt.Sprintf("the bundle is older than this machine's configuration: it has version %d, the machine version %d", offered.Version, installed.Version)
	if offered.Version >= installed.Version {
		older = "the bundle is older than this machine's configuration, which was corrected or restored since"
	}
	switch {
	case !differs:
	case order == 0:
		p.warn("the configuration stays as it is, since the bundle is of a release that does not record its age; %s", adviceOutdated)
	case len(p.items) == 0 && p.renews():
		p.warn("%s, so only its credentials are installed; %s", older, adviceOutdated)
	default:
		return reject(adviceOutdated+". To go back on purpose, delete "+p.file(recordFile)+" and the .ccs files, and add --keep-data", "%s", older)
	}
	return nil
}

// renews reports whether the bundle has other credentials than the machine. They are not older, or it would have been rejected.
func (p *plan) renews() bool {
	differs := func(name string, offered []byte) bool {
		old, _ := content(p.file(name)) // checkIdentity has read it
		return !bytes.Equal(old, offered)
	}
	return differs(bundle.CAFile, p.caFile) || slices.ContainsFunc(p.roles, func(r *role) bool { return differs(r.name+".pem", r.cert) })
}

func (p *plan) decide(it *item) action {
	written, recorded := p.record.Written[it.name()]
	isFile := it.key == ""
	switch {
	case isFile && !it.role.joined: // see checkNoOtherConfiguration
		return replace
	case bytes.Equal(it.local, it.wanted):
		return leave
	case it.role.joined && isLink(it.path) && len(it.wanted) > 0:
		return keep
	case isRecorded(it.stored, written...), checksum(it.local) == checksum(it.wanted), p.supersedesPull(it):
		return replace
	case len(it.local) == 0 && (it.key != keyWatchdog || !it.role.joined || !recorded && p.predatesCredentials(it.path, it.role)): // to remove that line is an edit
		return replace
	case len(it.wanted) == 0 && !recorded && it.role.joined: // an earlier release may have written it
		return keep
	case len(it.wanted) == 0, !isFile && it.isRespelled():
		return leave
	case !recorded && it.role.joined && p.seemsWritten(it):
		return guess
	}
	return keep
}

// generatedServers matches the line that join writes.
var generatedServers = regexp.MustCompile(`^servers = \["[^"]+"(, "[^"]+")*\]$`)

// seemsWritten reports whether an item looks as a release without a record has left it.
func (p *plan) seemsWritten(it *item) bool {
	untouched := p.predatesCredentials(it.path, it.role)
	if it.key == "" {
		return untouched
	}
	if !generatedServers.Match(it.local) {
		return false
	}
	// The file may have been edited elsewhere. The line then counts if it looks like an earlier list of the lock servers.
	local, hasNames := serverAddresses(valueOf(it.local, keyServers))
	wanted, _ := serverAddresses(valueOf(it.wanted, keyServers))
	return !hasNames && (untouched || slices.Equal(local, coreAddresses(p.before)) || len(local) == len(wanted) && overlap(local, wanted))
}

func overlap(a, b []netip.AddrPort) bool {
	return slices.ContainsFunc(a, func(x netip.AddrPort) bool { return slices.Contains(b, x) })
}

// installItems writes the items. The record comes before and after them, so that an interruption leaves none that looks edited.
func (p *plan) installItems(t *transaction) error {
	if len(p.items) == 0 {
		return nil
	}
	written := p.record.Written
	for _, it := range p.items {
		switch _, recorded := written[it.name()]; {
		case it.action >= replace:
			written[it.name()] = []string{checksum(it.local), checksum(it.wanted)}
		case bytes.Equal(it.local, it.wanted) && (it.key != keyWatchdog || len(it.local) == 0 || slices.Contains(written[it.name()], checksum(it.local))): // never remove the site's watchdog
			written[it.name()] = []string{checksum(it.wanted)}
		case !recorded:
			written[it.name()] = []string{}
		}
		if it.action == guess {
			if err := backUp(t, it.path); err != nil {
				return err
			}
		}
	}
	p.beginUpdates()
	if err := p.writeRecord(t); err != nil {
		return err
	}
	for _, it := range p.items {
		if it.action >= replace {
			if err := it.write(t); err != nil {
				return err
			}
			written[it.name()] = []string{checksum(it.wanted)}
			delete(p.record.Pulled, it.name())
		}
	}
	return p.writeRecord(t)
}

func backUp(t *transaction, path string) error {
	old, err := content(path)
	if err != nil {
		return err
	}
	return t.put(path+backupSuffix, private(old))
}

// installMark writes a lock server's bootstrap mark and sealing keys. A bundle without them removes neither.
func (p *plan) installMark(t *transaction, r *role) error {
	if r.role != identity.Server {
		return nil
	}
	for _, name := range []string{bundle.MarkFile, bundle.KeyFile} {
		f := public(p.bundle.Files[name])
		old, err := content(p.file(name))
		if err != nil {
			return err
		}
		if f.data == nil || old != nil && (p.outdated || bytes.Equal(old, f.data)) {
			continue
		}
		if name == bundle.KeyFile {
			f = r.secret(f.data)
		}
		if err := t.write(p.file(name), f); err != nil {
			return err
		}
	}
	return nil
}

// reportItems warns of local edits and of the daemons' findings, and adds to a result what is left to do.
func (p *plan) reportItems(result *JSON) {
	p.forgetPredecessor()
	for _, it := range p.items {
		switch {
		case it.action == guess:
			p.warn("%v is replaced; it was installed without a record of local edits, so check %s for any, then delete that", it, it.path+backupSuffix)
		case it.action != keep || !it.role.joined:
		case it.key == "":
			p.warn("%v has local edits, and is kept; to take the bundle's, delete it and repeat join with --keep-data", it)
		default:
			p.warn("%v has a local edit, and is kept; the bundle has %s", it, cmp.Or(string(it.wanted), "none"))
		}
		if it.action == keep && !slices.Contains(result.Kept, it.path) {
			result.Kept = append(result.Kept, it.path)
		}
	}
	for _, r := range p.roles {
		if !p.updates(r) && !r.unreported {
			continue
		}
		result.updated = true
		if slices.ContainsFunc(p.items, func(it *item) bool { return it.role == r && it.action >= replace && it.key != keyServers }) {
			p.recheck(r)
		}
		if r.unreported || p.needsRestart(r) {
			result.Restart = append(result.Restart, r.unit)
		}
	}
}

// recheck lets a daemon check new files against this machine. A fault is only a warning: it may be in a local edit, and must not
// hold up a renewal.
func (p *plan) recheck(r *role) {
	var err error
	if r.program, err = findProgram(r.unit, ""); err == nil {
		err = p.check(r)
	}
	if err != nil {
		p.warn("%v", err)
	}
}
