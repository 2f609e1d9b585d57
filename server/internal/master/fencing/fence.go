package fencing

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// startLimit is how long after this server has verified that it is the master an
// agent may be started.
const startLimit = 5 * time.Second

// FenceExpired fences expired nodes, with one worker for each node, so that a node that
// cannot be fenced delays no other. The worker is stopped when the fence is no longer
// pending, for example because an operator acknowledged it.
func (f *Fencing) FenceExpired(loop context.Context) error {
	pending := func(s *state.State) []member.NodeID { return s.Members().Pending() }
	return f.RunWorkers(loop, pending, func(ctx context.Context, l member.NodeID) {
		agents, cancel := outlast(loop, ctx, func() time.Duration { return f.timeToFinish(l) })
		defer cancel()
		f.fenceNode(ctx, agents, l)
	})
}

// timeToFinish returns how long an agent may go on after its fence has ended without it. A fence_command that is
// overtaken by a reboot may be between its off and its on, and only it knows how to finish. Its timeout bounds it.
func (f *Fencing) timeToFinish(l member.NodeID) time.Duration {
	if n, _ := f.Node(l.Node); n.Fence.State == member.FenceSucceeded && f.Cluster().Lock.FenceCommand != "" {
		return math.MaxInt64
	}
	return 0
}

// fenceNode runs the node's fence methods, round after round, until one of them
// succeeds or ctx ends. Agents run with the other context.
func (f *Fencing) fenceNode(ctx, agents context.Context, l member.NodeID) {
	log := f.Log.With("node", l.Node, "incarnation", l.Incarnation)
	defer f.returns.forget(l)
	began := time.Now()
	for round := 0; ctx.Err() == nil; round++ {
		if !f.waitUntilFenceable(ctx, log, l) || !f.outwaitReopen(ctx, log, l, began) {
			return
		}
		cluster := f.Cluster()
		proof, err := f.fenceOnce(agents, log, l)
		if err == nil {
			f.commitProof(ctx, log, proof)
			return
		}
		if ctx.Err() != nil {
			return
		}

		pause := f.fencePause(round)
		log.Error("node is not fenced, its locks stay retained", "attempt", round+1, "dur", pause, "err", err)
		f.pauseOrHandOver(ctx, log, l, round, cluster)
	}
}

// fenceOnce runs the node's fence methods once and returns the proof of the one that
// succeeded.
func (f *Fencing) fenceOnce(ctx context.Context, log *slog.Logger, l member.NodeID) (state.FenceSucceeded, error) {
	var proof state.FenceSucceeded // none
	plan, ok := f.Cluster().FencePlan(l.Node)
	if !ok {
		return proof, gulmerr.New(gulmerr.ErrUnknownNode,
			"node %s has no fence methods in the configuration: add them, or acknowledge with gulm_tool ack %s", l.Node, text.Operands(l.Node))
	}

	if !f.outwaitPings(ctx, l.Node) {
		return proof, context.Cause(ctx)
	}

	// The intent is committed, and after that the leadership confirmed, before any agent
	// starts. The same is done again for each agent.
	if err := f.doOrRefuse(ctx, state.FenceBegin{Term: f.Number, NodeID: l}, l); err != nil {
		return proof, err
	}
	if err := f.Verify(ctx); err != nil {
		return proof, err
	}
	defers := f.devices.defersPowerOn()
	f.View(func(s *state.State) {
		n, _ := s.Members().Node(l.Node)
		plan = f.withWatchdog(f.devices.Judge(plan, &n), s, l)
	})

	plan.MayBeSuspended, plan.Offs = f.leftSuspended(plan, l), f.sentOffs(l)
	var err error
	if plan.LeaveOff, err = f.leavesOff(ctx, l, plan); err != nil {
		return proof, err
	}
	if plan.LeaveOff {
		log.Warn("node was not logged in and its machine does not report on, so its fence leaves it off")
	}

	plan.MayPing, plan.PingsEnd = f.mayPing(l, member.Expired), f.pingsEnd()
	log.Info("fence begins", "methods", len(plan.Methods))
	return f.runMethods(ctx, log, l, plan, defers)
}

// runMethods runs a plan and records what it does. With defers it ends at the proof, and the power-on is owed.
func (f *Fencing) runMethods(ctx context.Context, log *slog.Logger, l member.NodeID, plan fence.Plan, defers bool) (state.FenceSucceeded, error) {
	proof := state.FenceSucceeded{Term: f.Number, NodeID: l}
	var method string
	var started int64 // when the newest attempt was recorded
	number := 0
	var session uint64
	f.View(func(s *state.State) { session = sbdSession(s, l) })
	var counted int32 // in f.switching
	defer func() { f.switching.Add(-counted) }()
	err := f.devices.fencer.Fence(ctx, plan, fence.Hooks{
		DeferPowerOn: defers || plan.LeaveOff,
		Begin: func(ctx context.Context, a fence.Attempt) (fence.Permit, error) {
			started = a.Start.UnixMilli()
			f.switching.Add(switches(a) - counted)
			counted = switches(a)
			if defers && !plan.LeaveOff {
				return f.beginAttempt(ctx, log, l, a, feedsOf(f.devices.Refine(plan).OwedAfter(a.Method, a.Device)))
			}
			return f.beginAttempt(ctx, log, l, a, nil)
		},
		End: func(a fence.Attempt) {
			number++
			if a.Outcome.OK() {
				method = a.Method
				proof.By = a.Method + "/" + a.Device
			}
			log.Info("fence attempt", "method", a.Method, "device", a.Device, "agent", a.Agent, "action", a.Action, "attempt", number,
				"outcome", string(a.Outcome), "late", a.Late, "dur", a.Duration, "err", a.Reason)
			f.Metrics.FenceAttempts.WithLabelValues(a.Device, string(a.Outcome)).Inc()
			f.recordAttempt(ctx, log, l, a, started)
		},
		Off:     func(ctx context.Context, o fence.Outlet, off fence.Off) error { return f.recordOff(ctx, l, o, off) },
		Confirm: func(ctx context.Context, m fence.Method) error { return f.confirmSilence(ctx, l, m) },
		Seen:    func(x fence.Sighting) { f.recordAnswer(ctx, log, session, x) },
		Trust:   func(o fence.Outlet) fence.Trust { return f.devices.Trust(l.Node, o) },
	})
	for _, m := range f.devices.Refine(plan).Methods {
		if m.Name == method && m.Power {
			proof.Power = true
		}
		if err == nil && m.Name == method && m.UsesWatchdog() && !f.watchdogStillProves(l) {
			err = errors.New("log entries may have been lost during the wait, so the watchdog may have been suspended")
		}
	}
	if defers {
		proof.StayOff = state.Box(f.devices.stayOff(f.devices.Refine(plan), l.Node, method)...)
	}
	return proof, err
}

// switches returns what an attempt adds to Fencing.switching.
func switches(a fence.Attempt) int32 {
	if kind := fence.KindOf(a.Agent); kind == fence.KindWait || kind == fence.KindWatchdog || kind == fence.KindOperator {
		return 0
	}
	return 1
}

// watchdogStillProves judges the watchdog of an incarnation again, after the wait for it.
func (f *Fencing) watchdogStillProves(l member.NodeID) (proves bool) {
	f.View(func(s *state.State) { proves = f.withWatchdog(fence.Plan{}, s, l).Watchdog > 0 })
	return proves
}

// doOrRefuse commits a step of a node's fence. A refusal by the state is an error.
func (f *Fencing) doOrRefuse(ctx context.Context, c state.Command, l member.NodeID) error {
	result, err := f.Do(ctx, c)
	if err != nil {
		return err
	}
	return tenure.Refused(result.Reason, "fence of %s", l.Node)
}

// beginAttempt records that an agent is about to start, with the power-on that it makes owed, and then verifies that
// this server is the master. If the server stands still after that for longer than the
// permit is valid, the agent is not started.
func (f *Fencing) beginAttempt(ctx context.Context, log *slog.Logger, l member.NodeID, a fence.Attempt, owed []member.Feed) (fence.Permit, error) {
	if why := f.fenceBlocked(l); why != "" {
		return fence.Permit{}, errors.New(why)
	}
	started := state.FenceStarted{
		Term: f.Number, NodeID: l, Method: a.Method, Device: a.Device, Agent: fence.AgentText(a.Agent, a.Action),
		Start: a.Start.UnixMilli(), PowerOn: state.Box(owed...),
	}
	if err := f.commitStart(ctx, started); err != nil {
		return fence.Permit{}, err
	}

	permit := fence.PermitFor(startLimit)
	if err := f.Verify(ctx); err != nil {
		return fence.Permit{}, err
	}
	log.Info("fence agent starts", "method", a.Method, "device", a.Device, "agent", a.Agent, "action", a.Action)
	return permit, nil
}

// commitStart commits that an agent is about to start. It does not if that would cut off a lock
// server without which the others have no quorum.
func (f *Fencing) commitStart(ctx context.Context, c state.FenceStarted) error {
	if f.IsVoter(c.Node) {
		if err := f.Departure.Begin(ctx); err != nil {
			return err
		}
		defer f.Departure.End()
		if !f.AwaitStoredWithout(ctx, c.Node) || !f.ConfirmQuorumWithout(ctx, c.Node) {
			return errors.New(blockedByQuorum)
		}
	}
	return f.doOrRefuse(ctx, c, c.NodeID)
}

// attemptOf converts an attempt to the ledger's form.
func attemptOf(a fence.Attempt) member.Attempt {
	return member.Attempt{
		Method: a.Method, Device: a.Device, Agent: fence.AgentText(a.Agent, a.Action), Outcome: string(a.Outcome), Output: attemptText(a),
		Start: a.Start.UnixMilli(), Duration: a.Duration.Milliseconds(), Late: a.Late,
	}
}

// recordAttempt writes the end of an attempt into the ledger. The fence goes on if that
// fails, and the end is reported later: an attempt without one keeps the node from logging in.
func (f *Fencing) recordAttempt(ctx context.Context, log *slog.Logger, l member.NodeID, a fence.Attempt, started int64) {
	end := attemptOf(a)
	result, err := f.Do(ctx, state.FenceAttempted{Term: f.Number, NodeID: l, Attempt: end})
	if err == nil && result.Reason == reason.None {
		return
	}
	if ctx.Err() == nil {
		log.Warn("fence attempt is not in the ledger", "err", err)
	}
	if started != 0 { // else no attempt is open, and each delivery would be a refused log entry
		end.Start = started
		f.reports.add(Report{l, end})
	}
}

// recordSighting writes what an outlet answered during a fence into the ledger. No sign
// of life of the node goes with it.
func (f *Fencing) recordSighting(ctx context.Context, log *slog.Logger, x fence.Sighting) {
	_, err := f.Do(ctx, state.FenceSeen{Term: f.Number, Node: x.Node, Outlets: []member.Outlet{outletOf(x)}})
	if err != nil && ctx.Err() == nil {
		log.Warn("answer of a fence device is not in the ledger", "device", x.Outlet.Device, "err", err)
	}
}

// outletOf converts a sighting to the ledger's form.
func outletOf(x fence.Sighting) member.Outlet {
	return member.Outlet{
		Device: x.Outlet.Device, Plug: x.Outlet.Plug, Print: x.Outlet.Print, Power: string(x.Power),
		Stamp: x.Start.UnixMilli(), Reason: x.Reason, Cut: x.Cut,
	}
}

// Trust returns what the ledger knows of an outlet of a node.
func (r *Devices) Trust(node string, o fence.Outlet) fence.Trust {
	trust := fence.TrustUnknown
	if plan, _ := r.Cluster().FencePlan(node); plan.NeedsAnswer(o) {
		r.View(func(s *state.State) {
			if n, _ := s.Members().Node(node); SBDAnswered(s, &n, o) {
				trust = fence.TrustSeen
			}
		})
		return trust
	}
	r.View(func(s *state.State) {
		n, _ := s.Members().Node(node)
		for _, known := range n.Ledger.Outlets {
			switch {
			case known.Device != o.Device || known.Print != o.Print:
			case known.Wrong:
				trust = fence.TrustWrong
			case known.On:
				trust = fence.TrustSeen
			}
		}
	})
	return trust
}

func attemptText(a fence.Attempt) string {
	if a.Reason == "" {
		return a.Tail
	}
	return a.Reason + "\n" + a.Tail
}

// commitProof commits that a fence succeeded, and tries again until the term ends. If
// it ends first, the fence stays pending and the next master fences the node again.
func (f *Fencing) commitProof(ctx context.Context, log *slog.Logger, proof state.FenceSucceeded) {
	for {
		result, err := f.Do(f.Ctx, proof)
		if err == nil {
			if result.Reason == reason.None {
				log.Info("fence succeeded", "by", proof.By)
			}
			return
		}
		log.Warn("fence succeeded but is not committed yet", "err", err)
		if !timing.Sleep(ctx, time.Second) {
			return
		}
	}
}
