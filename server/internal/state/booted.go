package state

import (
	"slices"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
)

// bootLevel is the level from which the state has a ClusterBoot, and keeps the orphans of a virtual machine that seems to have rebooted.
const bootLevel = 6

// ClusterBoot records that the whole cluster has booted, as after a power failure. The zero value is for none.
type ClusterBoot struct {
	// Term is the last one in which a master served before that.
	Term uint64
	// Before are the boots that the nodes had then, without their hardware. None of them has been heard since. The list is replaced, never changed.
	Before []Machine
}

// Fields lists the record.
func (b *ClusterBoot) Fields(c *record.Coder) {
	record.Uint(c, 1, &b.Term)
	record.List(c, 2, &b.Before)
}

// Follows reports whether the whole cluster has booted since a boot of a node was last heard.
func (b *ClusterBoot) Follows(node, bootID string) bool {
	return slices.Contains(b.Before, Machine{Node: node, BootID: bootID})
}

// RefuteBoot says that a machine has outlasted the ClusterBoot, so that others may have done so too.
type RefuteBoot struct{ Term uint64 }

func (RefuteBoot) command() {}

// Fields lists the command.
func (r *RefuteBoot) Fields(c *record.Coder) { record.Uint(c, 1, &r.Term) }

// ClusterBoot returns the newest boot of the whole cluster, unless that is refuted. It is for reading only.
func (s *State) ClusterBoot() ClusterBoot { return s.booted }

// BootNow returns the ClusterBoot for a boot that has followed the last command. Unfenced hosts are left out: they are
// usually at other sites, and their leases end by themselves.
func (s *State) BootNow() ClusterBoot {
	b := ClusterBoot{Term: s.term}
	for _, n := range s.members.Nodes() {
		isActive := n.State == member.LoggedIn || n.State == member.Expired || s.retained.Awaits(n.Name, retained.Adoption)
		if isActive && (!s.isUnfencedHost(n.Name) || s.lease > 0) {
			b.Before = append(b.Before, Machine{Node: n.Name, BootID: n.BootID})
		}
	}
	return b
}

// mayRunTwice reports whether a login from another boot may be that of a copy, beside a first instance that has only logged out.
func (s *State) mayRunTwice(before *member.Node, req *member.LoginRequest) bool {
	isPhysical := before.IsPhysical() && names.IsPhysical(req.Hardware)
	return s.Level() >= bootLevel && before.State == member.LoggedOut && !isPhysical && !s.booted.Follows(before.Name, before.BootID)
}

func (s *State) refuteBoot(c RefuteBoot) Result {
	return s.ledger(c.Term, "", func() reason.Reason {
		s.booted = ClusterBoot{}
		return reason.None
	})
}
