package master

import (
	"context"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/fencing"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// Rehearsal is the answer of one outlet of a node.
type Rehearsal = fencing.Rehearsal

// Report is the end of a fence attempt that its master could not record: its term was over, or
// the fence was.
type Report = fencing.Report

// FenceLied counts and logs that a node came back whose power had been cut.
func (m *Master) FenceLied(node string) {
	m.lasting.Counters.Lies.Add(1)
	n, _ := m.reader.Node(node)
	m.cfg.Log.Error("node was fenced by cutting its power and comes back with the same boot id: its fence method does not fence",
		"server", m.cfg.Server, "node", node, "incarnation", n.Incarnation, "boot_id", n.BootID, "by", n.Fence.By)
}

// Trust returns what the ledger knows of an outlet of a node.
func (m *Master) Trust(node string, o fence.Outlet) fence.Trust { return m.devices.Trust(node, o) }

// hasLeftLocks reports whether an absent node has left locks since its latest fence, which an acknowledgement releases.
func (m *Master) hasLeftLocks(n *member.Node) (has bool) {
	m.cfg.Machine.View(func(s *state.State) {
		has = n.State != member.LoggedIn && !s.NeedsOperator(n.Name) && s.RetainedBy(n.Name, retained.Acknowledgeable) > 0
	})
	return has
}

// Acknowledge confirms a node's fence at an operator's request: the fence of the given
// incarnation, or with 0 the pending one. If the fence has succeeded already, it
// releases the locks that wait for the operator as well (retained.PolicyManual), or else the orphans and withdrawn
// locks of an absent node. While a doubt is open it accounts for a node that is not logged in. Errors as for Do, and ErrUnknownNode,
// ErrNotPending.
func (t *term) Acknowledge(ctx context.Context, node string, incarnation uint64, operator string) error {
	n, known := t.Node(node)
	unaccounted, awaited := false, false
	t.View(func(s *state.State) { unaccounted, awaited = t.doubt.WaitsFor(s, node), s.NeedsOperator(node) })
	if !known && !unaccounted {
		return gulmerr.New(gulmerr.ErrUnknownNode, "node %s has never logged in", node)
	}
	if incarnation == 0 {
		incarnation = n.Incarnation
		if n.State != member.Expired && (awaited || n.Fence.State != member.FenceNone) && !t.m.hasLeftLocks(&n) {
			incarnation = n.Fence.Incarnation // fenced or rebooted, and its locks wait for the operator
		}
	}

	result, err := t.Do(ctx, state.FenceAcknowledged{
		Term: t.Number, NodeID: member.NodeID{Node: node, Incarnation: incarnation}, Operator: operator,
	})
	if err == nil {
		err = tenure.Refused(result.Reason, "node %s, which is %v", node, n.State)
	}
	if err == nil {
		t.m.cfg.Log.Info("fence acknowledged", "server", t.m.cfg.Server, "node", node, "incarnation", incarnation, "operator", operator)
	}
	return err
}

// LoginBlockedFor returns how long the login of a fenced node stays blocked at least, false if
// it is not blocked. A server that does not serve knows what the master has written down last.
// Call it in the View that n is from.
func (m *Master) LoginBlockedFor(s *state.State, n *member.Node) (time.Duration, bool) {
	if !n.Ledger.Held {
		return 0, false
	}
	if n.Ledger.BlockedUntil == 0 { // the master is about to write it down
		wait, _ := m.devices.SettleTime(n)
		return wait, true
	}
	return m.TimeLeft(s, n.Ledger.BlockedUntil), true
}

// Refine returns a plan with the kinds that this server has learnt from the metadata of its agents.
func (m *Master) Refine(plan fence.Plan) fence.Plan { return m.devices.Refine(plan) }

// Assess returns the plan of a node as this server would run it now. It must not be called in a View.
func (m *Master) Assess(plan fence.Plan, n *member.Node) fence.Plan { return m.devices.Assess(plan, n) }

// Judge returns a plan with what the servers know about the machine of a node; see fence.Method.IsVoid.
func (m *Master) Judge(plan fence.Plan, n *member.Node) fence.Plan { return m.devices.Judge(plan, n) }

// OutletAnswer is what a server reports about an outlet.
type OutletAnswer = fencing.Answer

// RehearseWith sets how this server, as master, calls RehearseFor on a standby. Call it before Run.
func (m *Master) RehearseWith(ask func(ctx context.Context, server string, l member.NodeID, o fence.Outlet) (OutletAnswer, error)) {
	m.devices.AskStandby = ask
}

// RehearseFor tests one outlet of a node with read-only actions, for the master that this server follows. An error means
// that the outlet was not tested.
func (m *Master) RehearseFor(ctx context.Context, master string, l member.NodeID, o fence.Outlet) (OutletAnswer, error) {
	return m.devices.RehearseFor(ctx, master, l, o)
}

// NoteManual records a fence that an operator ran by hand in the ledger. Errors as for
// Do, and ErrUnknownNode.
func (t *Term) NoteManual(ctx context.Context, node string, f member.ManualFence) error {
	result, err := t.Do(ctx, t.fencing.ManualCommand(node, f))
	if err == nil {
		err = tenure.Refused(result.Reason, "node %s", node)
	}
	if err == nil {
		t.m.cfg.Log.Info("fence by hand", "server", t.m.cfg.Server, "node", node, "operator", f.Operator, "fenced", f.Fenced, "by", f.By)
	}
	return err
}

// deliver reports whether the present master has recorded the end of an attempt.
func (m *Master) deliver(ctx context.Context, x Report) bool {
	if t := m.serving.Load(); t != nil {
		return t.Record(ctx, x) == nil
	}
	return m.cfg.Report != nil && m.cfg.Report(ctx, x) == nil
}

// Record commits the end of an attempt that an earlier master began. Errors as for Do, and
// ErrNotPending if the attempt still counts as running, or is not known.
func (t *term) Record(ctx context.Context, x Report) error {
	result, err := t.Do(ctx, state.FenceReported{Term: t.Number, NodeID: x.NodeID, Attempt: x.Attempt})
	if err != nil {
		return err
	}
	if result.Reason == reason.None {
		t.Log.Info("end of an earlier fence attempt recorded", "node", x.Node, "incarnation", x.Incarnation,
			"method", x.Method, "device", x.Device, "outcome", x.Outcome, "late", x.Late)
	}
	return tenure.Refused(result.Reason, "fence attempt of %s", x.Node)
}

// FenceStops reports whether every fence method of a node stops its machine, so that none of its processes
// runs on when its locks move. Under fence_command the methods of nodes.ccs still decide: they are all
// that the configuration says about how the node is fenced.
func (m *Master) FenceStops(node string) bool { return m.devices.MethodsStop(node) }

// SBDAnswered reports whether the node's sbd has answered for an outlet, and cannot have stopped cleanly since.
func SBDAnswered(s *state.State, n *member.Node, o fence.Outlet) bool {
	return fencing.SBDAnswered(s, n, o)
}

// WatchdogProves reports whether waiting for a node's watchdog is a fence. One that is fed while the node daemon is idle
// is none after a possible loss of entries: the login of a process that the daemon does not see may be among them.
func WatchdogProves(s *state.State, g member.Guard) bool { return fencing.WatchdogProves(s, g) }
