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

// Claim is an attempt to log in with the name of a node whose earlier incarnation has not
// ended.
type Claim = arrival.Claim

// Awaited returns how long a node still has to come back after a start of the whole cluster
// before it is fenced, false if it is not awaited or this server does not serve. Call it in
// the View that n is from.
func (m *Master) Awaited(s *state.State, n *member.Node) (time.Duration, bool) {
	return m.AwaitedIn(s)(n)
}

// AwaitedIn returns Awaited for any number of nodes of one View. It looks at the waiting requests at most once.
func (m *Master) AwaitedIn(s *state.State) func(*member.Node) (time.Duration, bool) {
	t := m.serving.Load()
	awaited := sync.OnceValue(func() map[string]bool { return t.arrivals.Awaited(s) })
	return func(n *member.Node) (time.Duration, bool) {
		if t == nil || !n.Awaited || !awaited()[n.Name] {
			return 0, false
		}
		isBack := t.arrivals.HasRebooted(member.NodeID{Node: n.Name, Incarnation: n.Incarnation})
		if isBack || !s.Doubt().Open() && isIdle(s, n) { // no fence is coming
			return 0, false
		}
		return m.left(s, s.ReturnBy()), true
	}
}

// isIdle reports whether a node is logged in, and its silence would end nothing but sessions and leases.
func isIdle(s *state.State, n *member.Node) bool {
	_, others := s.LeftBy(n.Name)
	failsNode := func(x *member.Session) bool { return x.Program.Daemon == 0 && !s.EndsAlone(*x) }
	return n.State == member.LoggedIn && !others && s.Members().FirstSession(n.Name, failsNode) == nil
}

// Claim returns the newest attempt to log in as a node that its present incarnation is in the
// way of, false if there was none lately or this server does not serve.
func (m *Master) Claim(node string) (Claim, bool) {
	t := m.serving.Load()
	if t == nil {
		return Claim{}, false
	}
	return t.arrivals.ClaimOf(node)
}

// Replaces returns the incarnation that a login may replace because the machine has booted
// since, 0 if there is none: then the login waits for the fence. req.Replaces names the
// incarnation, the login comes from the same machine, and the incarnation has lost its locks by
// its own clock. There is none unless RebootProves. address is where the login comes from.
func (m *Master) Replaces(req member.LoginRequest, address string) uint64 {
	if t := m.serving.Load(); t != nil {
		return t.arrivals.Replaces(req, address)
	}
	return 0
}

// RebootProves reports whether the next boot of a node would end its present incarnation. Call it in the View that s is from.
func (m *Master) RebootProves(s *state.State, node string) bool {
	t := m.serving.Load()
	return t != nil && t.arrivals.WhyNoProofFor(s, node) == ""
}

// NoteCall records that a call has come from a boot of a node, whether or not it is accepted. The caller may speak for that node.
func (m *Master) NoteCall(node, bootID string) {
	if t := m.serving.Load(); t != nil {
		t.arrivals.NoteCall(node, bootID)
	}
}

// NoteKind records that a node's machine is virtual, if the hardware of a login says so and the state takes it for physical. Errors as for Do.
func (m *Master) NoteKind(ctx context.Context, node, hardware string) error {
	t, err := m.master()
	if err != nil || !slices.Contains(strings.Fields(hardware), names.VirtualMachine) {
		return err
	}
	var found []member.Outlet
	t.View(func(s *state.State) {
		if n, _ := s.Members().Node(node); n.IsPhysical() {
			found = append(found, member.FoundVirtual.Outlet(n.Incarnation, time.Now().UnixMilli()))
		}
	})
	if len(found) > 0 {
		_, err = t.Do(ctx, state.FenceSeen{Term: t.Number, Node: node, Outlets: found})
	}
	return err
}

// Rebooted counts and logs that a login proved the end of an earlier incarnation.
func (m *Master) Rebooted(node string, earlier member.Node) {
	m.lasting.Counters.Reboots.Add(1)
	m.cfg.Log.Warn("node rebooted, its earlier incarnation has ended", "server", m.cfg.Server, "node", node,
		"incarnation", earlier.Incarnation, "boot_id", earlier.BootID)
}
