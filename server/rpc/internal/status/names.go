package status

import (
	"cmp"
	"fmt"

	"lock_gulmd/proto/escape"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/master"
	"lock_gulmd/server/member"
	"lock_gulmd/server/retained"
	"lock_gulmd/server/state"
)

// ConflictText says, as the end of a sentence, whether two machines use a node's name.
func (m *Model) ConflictText(node string) string {
	c, _ := m.cfg.Master.Claim(node)
	return conflictTexts[c.Conflict]
}

// FailureText says what an incarnation that does not log out must do before the next one can log in.
func (m *Model) FailureText(node string) string {
	if m.needsNoFence(node) {
		return "expire with its leases"
	}
	return "expire and be fenced"
}

// conflictTexts are the ends of sentences about a refused login.
var conflictTexts = [...]string{
	master.NoConflict:       "",
	master.PossibleConflict: "; it is not known to be a reboot of the same machine, so two machines may use this name",
	master.TwoMachines:      "; two machines use this name: rename one of them",
}

// waitForNames lists the logins that are refused because two machines use one name, or may, and those for which no fence is coming.
func (m *Model) waitForNames() (out []*gulmv1.Wait) {
	for _, n := range m.cfg.Cluster().Nodes {
		c, refused := m.cfg.Master.Claim(n.Name)
		isProved := c.Conflict == master.NoConflict && m.cfg.Cluster().Lock.TrustReboot
		if refused && !isProved {
			out = append(out, m.waitForEarlierBoot(n.Name)...)
		}
		if !refused || c.Conflict == master.NoConflict || m.hasGivenUpName(n.Name) {
			continue
		}
		if c.Conflict == master.PossibleConflict && m.needsNoFence(n.Name) {
			continue // most likely a reboot. It waits for the end of a lease, which has its own record
		}
		text := fmt.Sprintf("login of node %s from %s (boot id %s): another boot of the node must log out, or %s, first%s",
			n.Name, cmp.Or(c.Address, "an unknown address"), c.BootID, m.FailureText(n.Name), conflictTexts[c.Conflict])
		out = append(out, nodeWait(diagnosis.KindNameConflict, n.Name, text, 0))
	}
	return out
}

// waitForEarlierBoot describes a login that outlives a reboot. The reboot proves nothing, the answers of the new lock server count for
// the session of the old one, and the silence of the other sessions fails no node. Leases end by themselves, but kept locks do not.
func (m *Model) waitForEarlierBoot(node string) []*gulmv1.Wait {
	var outlives, hasLeases, hasKeptLocks bool
	m.cfg.Machine.View(func(s *state.State) {
		server, isServer := s.Members().ServerSession(node)
		failsNode := func(x *member.Session) bool {
			return x.Number != server.Number && x.Program.Daemon == 0 && !s.EndsAlone(*x)
		}
		outlives = isServer && !server.Expired && s.Members().FirstSession(node, failsNode) == nil
		hasLeases, hasKeptLocks = len(s.LeasesJoined(node)) > 0, s.Retained().Awaits(node, retained.Boot|retained.Adoption)
	})
	if !outlives || !hasLeases && !hasKeptLocks {
		return nil
	}
	left, alternative := "leases", "wait until they end, or, "
	if hasKeptLocks {
		left, alternative = "retained locks", ""
	}
	text := fmt.Sprintf("login of node %s: its earlier boot has %s, and does not expire while the machine's lock server answers; "+
		"%sif no other copy of the machine runs, run gulm_tool expire %s --reason TEXT", node, left, alternative, escape.Operands(node))
	return []*gulmv1.Wait{nodeWait(diagnosis.KindNameConflict, node, text, 0)}
}

func (m *Model) needsNoFence(node string) (unfenced bool) {
	m.cfg.Machine.View(func(s *state.State) { unfenced = s.Unfenced(node) })
	return unfenced
}

// hasGivenUpName reports whether the earlier boot of a node is fenced, or is about to be in a recovery, where new hardware is usual.
func (m *Model) hasGivenUpName(node string) (gone bool) {
	m.cfg.Machine.View(func(s *state.State) {
		n, _ := s.Members().Node(node)
		gone = n.State == member.Fenced || n.State == member.Expired && m.cfg.Master.Unaccounted(s, node)
	})
	return gone
}
