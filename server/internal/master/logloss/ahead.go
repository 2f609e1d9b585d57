package logloss

import (
	"context"
	"maps"
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// A machine is ahead if it has seen entries that this log lacks. All calls of its node are rejected, so that it never
// learns a newer position, which would hide the lost one.

// recordsAhead reports whether the state keeps the machines that are ahead. Otherwise only this term knows them.
func recordsAhead(s *state.State) bool { return s.ClusterLease() == 0 }

// CheckLogin judges the machine of a login. It returns ErrNotFenced while that is ahead, and ErrUnavailable as CheckStream does.
func (t *Doubt) CheckLogin(ctx context.Context, req *gulmv1.LoginRequest) error {
	r, whole := loginReport(req), req.GetMachine() != nil
	if err := t.checkCall(ctx, r, whole, gulmerr.ErrNotFenced); err != nil {
		return err
	}
	// Another boot says nothing about the expired one, unless its login proves the reboot.
	n, _ := t.Node(req.GetNode())
	sameBoot := n.BootID == req.GetBootId() && !member.OtherMachine(n.Hardware, req.GetHardware())
	if sameBoot && !r.unknown && whole && t.accountExpired(n.Name, req.GetLoginId(), false) {
		return reportAgain(n.Name)
	}
	return nil
}

// CheckLogout judges the machine of a logout. Errors as for CheckStream.
func (t *Doubt) CheckLogout(ctx context.Context, node string, m *gulmv1.MachineSeen) error {
	return t.checkCall(ctx, reportOf(node, m), m != nil, gulmerr.ErrNodeExpired)
}

// checkCall is check for a login or logout. If that has the position of the whole machine, the machine has reported, even
// if the call is rejected later.
func (t *Doubt) checkCall(ctx context.Context, r report, whole bool, kind error) error {
	counts := whole && !r.unknown
	t.View(func(s *state.State) { counts = counts && s.Doubt().Open() && !t.showsLoss(s, &r) })
	if counts {
		t.mu.Lock()
		t.reported[r.machine.Node] = true
		t.mu.Unlock()
	}
	return t.check(ctx, r, kind)
}

// CheckStream judges the machine of a session by the first message of its stream, or by a heartbeat. session is zero if
// the state lacks it. It returns ErrNodeExpired, or at first ErrUnavailable, while the machine is ahead, and
// ErrUnavailable for an expired session that has to report again; see accountExpired.
func (t *Doubt) CheckStream(ctx context.Context, session member.Session, a *gulmv1.Attach, m *gulmv1.SessionRequest) error {
	if session.Program.Daemon != 0 {
		return t.checkProgram(session.Number, a)
	}
	var r report
	t.View(func(s *state.State) { r = streamReport(s, &session, a, m) })
	if err := t.check(ctx, r, gulmerr.ErrNodeExpired); err != nil {
		return err
	}
	isDaemon := m.GetPrograms() != nil
	// An expired session gets no stream for heartbeats.
	if session.Expired && m.GetMachine() != nil && !r.unknown && t.accountExpired(session.Node, session.LoginID[:], isDaemon) {
		return reportAgain(session.Node)
	}
	// Only a heartbeat shows that the process takes no more results from an earlier master.
	if m.GetBeat() != 0 && !r.unknown {
		t.Clear(session.Number, isDaemon)
	}
	return nil
}

// checkProgram is CheckStream for a program. Any local user can be one, so its word does not condemn the machine.
func (t *Doubt) checkProgram(session uint64, a *gulmv1.Attach) error {
	contained := false
	t.View(func(s *state.State) { contained = t.Contains(s, Position{a.GetSeenTerm(), a.GetSeenIndex()}) })
	if !contained {
		return gulmerr.New(gulmerr.ErrUnavailable, "session %d is not served, since %s", session, sawLoss)
	}
	return nil
}

// check judges a report. If the machine is ahead, it returns an error of the given kind.
func (t *Doubt) check(ctx context.Context, r report, kind error) error {
	node := r.machine.Node
	lost, ahead, otherBoot := false, false, false
	t.View(func(s *state.State) {
		t.forgetRefusals(s)
		lost = t.showsLoss(s, &r)
		var known state.Machine
		known, ahead = t.aheadOf(s, node)
		otherBoot = known.IsOtherBoot(r.machine)
		if ahead && !otherBoot {
			t.refuse(s, node, sawLoss, r.expiry)
		}
	})
	switch {
	case lost:
		if err := t.MarkAhead(r.machine, r.expiry); err != nil {
			return err
		}
	case !ahead:
		return nil
	case otherBoot && !r.unknown:
		if rebooted, err := t.claimReboot(ctx, r.machine); rebooted || err != nil {
			return err
		}
	}
	return t.Rejection(ctx, node, kind)
}

// Rejection returns the error for a call of a machine that is ahead. A client without `machine` forgets its position with its session.
// So the error is of the given kind only if the next master would do without that position, and ErrUnavailable before.
func (t *Doubt) Rejection(ctx context.Context, node string, kind error) error {
	final := false
	t.View(func(s *state.State) {
		n, _ := s.Members().Node(node)
		_, recorded := s.Doubt().AheadOf(node)
		final = recorded || s.ClusterLease() > 0 || n.State == member.Expired
	})
	if !final {
		return gulmerr.New(gulmerr.ErrUnavailable, "node %s is expired soon, since %s", node, sawLoss)
	}
	if err := t.Verify(ctx); err != nil { // a deposed master lacks the newest entries, too
		return err
	}
	if t.Cluster().LeasesOnly() {
		return gulmerr.New(kind, "node %s must stop its jobs, since %s; it can log in when the cluster's lease has passed", node, sawLoss)
	}
	return gulmerr.New(kind, "node %s must stop all I/O and reboot, since %s", node, sawLoss)
}

// MarkAhead records that a machine is ahead, and stops acknowledging its node. expiry is as in report. It takes no context,
// since the evidence counts even if the machine has given up its call.
func (t *Doubt) MarkAhead(m state.Machine, expiry time.Duration) error {
	if len(m.BootID) > member.MaxBootID || len(m.Hardware) > member.MaxHardware {
		m = state.Machine{Node: m.Node}
	}
	records, recorded, inDoubt := false, false, false
	t.View(func(s *state.State) {
		// A state that has lost its first configuration does not know yet that no fence will ever end the record.
		records, inDoubt = recordsAhead(s) && !t.Cluster().LeasesOnly(), s.Doubt().Open()
		_, recorded = s.Doubt().AheadOf(m.Node)
	})
	if records && !recorded {
		result, err := t.Do(t.Ctx, state.FoundAhead{Term: t.Number, Machine: m})
		if err == nil && result.Reason != reason.WrongState { // else another call was faster
			err = tenure.Refused(result.Reason, "node %s, which has seen lost log entries", m.Node)
		}
		if err != nil {
			return err
		}
	}

	t.mu.Lock()
	_, marked := t.unrecorded[m.Node]
	if !records && !marked {
		t.unrecorded[m.Node] = m
	}
	t.mu.Unlock()
	t.View(func(s *state.State) { t.refuse(s, m.Node, sawLoss, expiry) })
	if !records && !marked && !inDoubt {
		return t.invalidateValues(t.Ctx) // no end of a doubt will do that
	}
	return nil
}

// IsAhead reports whether the machine of a node is known to have seen lost entries.
func (t *Doubt) IsAhead(s *state.State, node string) bool {
	_, ahead := t.aheadOf(s, node)
	return ahead
}

func (t *Doubt) aheadOf(s *state.State, node string) (state.Machine, bool) {
	if m, recorded := s.Doubt().AheadOf(node); recorded {
		return m, true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	m, marked := t.unrecorded[node]
	return m, marked
}

// Ahead returns the nodes for which IsAhead holds, sorted.
func (t *Doubt) Ahead(s *state.State) []string {
	t.mu.Lock()
	nodes := slices.Collect(maps.Keys(t.unrecorded))
	t.mu.Unlock()
	for _, m := range s.Doubt().Ahead {
		nodes = append(nodes, m.Node)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}
