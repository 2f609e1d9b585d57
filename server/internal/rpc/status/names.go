package status

import (
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// ConflictText says, as the end of a sentence, whether two machines use a node's name.
func ConflictText(t *master.Term, node string) string {
	c, _ := t.Arrivals.ClaimOf(node)
	return conflictCauses[c.Conflict].Of(node)
}

// FailureText says what an incarnation that does not log out must do before the next one can log in.
func (m *Model) FailureText(node string) string { return diagnosis.HowToFail(m.needsNoFence(node)) }

var conflictCauses = [...]diagnosis.Cause{master.PossibleConflict: diagnosis.MayBeTwoMachines, master.TwoMachines: diagnosis.TwoMachines}

// waitForNames lists the logins that are refused because two machines use one name, or may.
func (m *Model) waitForNames(t *master.Term) (out []*gulmv1.Wait) {
	for _, n := range m.cfg.Cluster().Nodes {
		c, refused := t.Arrivals.ClaimOf(n.Name)
		if !refused || c.Conflict == master.NoConflict || m.hasGivenUpName(t, n.Name) {
			continue
		}
		if c.Conflict == master.PossibleConflict && m.needsNoFence(n.Name) {
			continue // most likely a reboot. It waits for the end of a lease, which has its own record
		}
		out = append(out, diagnosis.Fact{
			Kind: diagnosis.KindNameConflict, Cause: conflictCauses[c.Conflict], Node: n.Name, Address: c.Address, BootID: c.BootID, Unfenced: m.needsNoFence(n.Name),
		}.Wait())
	}
	return out
}

func (m *Model) needsNoFence(node string) (unfenced bool) {
	m.cfg.Machine.View(func(s *state.State) { unfenced = s.Unfenced(node) })
	return unfenced
}

// hasGivenUpName reports whether the earlier boot of a node is fenced, or is about to be in a recovery, where new hardware is usual.
func (m *Model) hasGivenUpName(t *master.Term, node string) (gone bool) {
	m.cfg.Machine.View(func(s *state.State) {
		n, _ := s.Members().Node(node)
		gone = n.State == member.Fenced || n.State == member.Expired && t.Doubt.WaitsFor(s, node)
	})
	return gone
}
