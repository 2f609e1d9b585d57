package master

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/master/arrival"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// The conflicts.
const (
	// NoConflict: the machine has booted again, and waits only until its earlier incarnation
	// has lost its locks, or for the fence if its reboot is no proof.
	NoConflict = arrival.NoConflict
	// PossibleConflict: it is not known whether it is the same machine.
	PossibleConflict = arrival.PossibleConflict
	// TwoMachines use the name.
	TwoMachines = arrival.TwoMachines
)

// AwaitedIn returns a function that says how long a node still has to come back after a start of the whole cluster before it
// is fenced, false if it is not awaited. Call both in the View that s is from. They look at the waiting requests at most once.
func (t *term) AwaitedIn(s *state.State) func(*member.Node) (time.Duration, bool) {
	awaited := sync.OnceValue(func() map[string]bool { return t.arrivals.Awaited(s) })
	return func(n *member.Node) (time.Duration, bool) {
		if !n.Awaited || !awaited()[n.Name] {
			return 0, false
		}
		isBack := t.arrivals.HasRebooted(member.NodeID{Node: n.Name, Incarnation: n.Incarnation})
		if isBack || !s.Doubt().Open() && isIdle(s, n) { // no fence is coming
			return 0, false
		}
		return t.TimeLeft(s, s.ReturnBy()), true
	}
}

// isIdle reports whether a node is logged in, and its silence would end nothing but sessions and leases.
func isIdle(s *state.State, n *member.Node) bool {
	_, others := s.LeftBy(n.Name)
	failsNode := func(x *member.Session) bool { return x.Program.Daemon == 0 && !s.EndsAlone(*x) }
	return n.State == member.LoggedIn && !others && s.Members().FirstSession(n.Name, failsNode) == nil
}

// NoteKind records that a node's machine is virtual, if the hardware of a login says so and the state takes it for physical. Errors as for Do.
func (t *term) NoteKind(ctx context.Context, node, hardware string) error {
	if !slices.Contains(strings.Fields(hardware), names.VirtualMachine) {
		return nil
	}
	var found []member.Outlet
	t.View(func(s *state.State) {
		if n, _ := s.Members().Node(node); n.IsPhysical() {
			found = append(found, member.FoundVirtual.Outlet(n.Incarnation, time.Now().UnixMilli()))
		}
	})
	if len(found) == 0 {
		return nil
	}
	_, err := t.Do(ctx, state.FenceSeen{Term: t.Number, Node: node, Outlets: found})
	return err
}

// Rebooted counts and logs that a login proved the end of an earlier incarnation.
func (m *Master) Rebooted(node string, earlier member.Node) {
	m.lasting.Counters.Reboots.Add(1)
	m.cfg.Log.Warn("node rebooted, its earlier incarnation has ended", "server", m.cfg.Server, "node", node,
		"incarnation", earlier.Incarnation, "boot_id", earlier.BootID)
}
