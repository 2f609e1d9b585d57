package fencing

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

const (
	// firstRehearsal is how long after the login of a node, or the beginning of a term,
	// its devices are tested first, unless the interval is shorter.
	firstRehearsal = 10 * time.Second
	// intervalCheck is how often it is checked whether the interval has changed.
	intervalCheck = time.Minute
	// maxRehearsals is for how many nodes devices are tested at once.
	maxRehearsals = 4
)

// Rehearsal is the answer of one outlet of a node.
type Rehearsal struct {
	member.NodeID
	fence.Sighting
	// Live: the node gave a sign of life after the outlet was asked.
	Live bool
	// Alarm is why the node could not be fenced by this outlet if it failed now,
	// empty if it could.
	Alarm string
}

// RehearseNodes tests the fence devices of each live node every fence_rehearsal_interval, so that
// a fault is known before the node has to be fenced.
func (f *Fencing) RehearseNodes(ctx context.Context) error {
	if f.devices.rehearser == nil {
		<-ctx.Done()
		return nil
	}

	slots := make(chan struct{}, maxRehearsals)
	return f.RunWorkers(ctx, loggedIn, func(ctx context.Context, l member.NodeID) {
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { f.watchPrerequisites(ctx, l) })
		for pause := firstRehearsal; f.awaitRehearsal(ctx, pause); pause = math.MaxInt64 {
			select {
			case slots <- struct{}{}:
			case <-ctx.Done():
				return
			}
			_, _ = f.rehearseNode(ctx, l) // errors are logged there
			<-slots
		}
	})
}

// awaitRehearsal waits for fence_rehearsal_interval, which may change meanwhile, but no longer
// than pause, unless there is no interval. It reports false if ctx ended.
func (f *Fencing) awaitRehearsal(ctx context.Context, pause time.Duration) bool {
	for began := time.Now(); ; {
		left := intervalCheck
		if interval := f.Cluster().Lock.FenceRehearsalInterval; interval > 0 {
			left = min(interval, pause) - time.Since(began)
		}
		if left <= 0 {
			return true
		}
		if !timing.Sleep(ctx, min(left, intervalCheck)) {
			return false
		}
	}
}

// loggedIn lists the nodes that are logged in.
func loggedIn(s *state.State) []member.NodeID {
	var ids []member.NodeID
	for _, n := range s.Members().Nodes() {
		if n.State == member.LoggedIn {
			ids = append(ids, member.NodeID{Node: n.Name, Incarnation: n.Incarnation})
		}
	}
	return ids
}

// rehearseNode asks all outlets of a node for their state, and records the answers in
// the ledger. It returns them also if that fails.
func (f *Fencing) rehearseNode(ctx context.Context, l member.NodeID) ([]Rehearsal, error) {
	if f.Cluster().LeasesOnly() {
		return nil, nil
	}
	plan, ok := f.Cluster().RehearsalPlan(l.Node)
	if !ok {
		f.Log.Error("fence rehearsal: node has no fence methods in the configuration", "node", l.Node, "incarnation", l.Incarnation)
		return nil, gulmerr.New(gulmerr.ErrUnknownNode, "node %s has no fence methods in the configuration", l.Node)
	}
	return f.rehearsePlan(ctx, l, plan)
}

// rehearsePlan is rehearseNode for the steps of a plan.
func (f *Fencing) rehearsePlan(ctx context.Context, l member.NodeID, plan fence.Plan) ([]Rehearsal, error) {
	log := f.Log.With("node", l.Node, "incarnation", l.Incarnation)
	var session uint64
	f.View(func(s *state.State) {
		session = sbdSession(s, l)
		n, _ := s.Members().Node(l.Node)
		timeout := s.Guard(l).Timeout
		plan.LoggedIn = n.State == member.LoggedIn && n.Incarnation == l.Incarnation
		plan.Watchdog = time.Duration(timeout) * time.Millisecond
	})
	plan.MayPing = f.mayPing(l, member.LoggedIn)

	var answers []Rehearsal
	seen := state.FenceSeen{Term: f.Number, Node: l.Node}
	if err := f.devices.rehearser.Rehearse(ctx, plan, func(x fence.Sighting) {
		answers = append(answers, Rehearsal{NodeID: l, Sighting: x})
		if x.Answered {
			f.recordAnswer(ctx, log, session, x) // at once: the node may fail before its next heartbeat
		}
	}); err != nil {
		return nil, err
	}
	answered := time.Now()
	if slices.ContainsFunc(answers, func(x Rehearsal) bool { return x.Power == fence.PowerOff || x.Power == fence.PowerNone }) {
		answered = answered.Add(f.LookPeriod()) // the last messages of a dead machine may still be in a buffer
	}
	live := f.awaitSign(ctx, l, answered)
	if live {
		seen.Alive = l.Incarnation
	}

	for i := range answers {
		x := &answers[i]
		x.Live = live
		seen.Outlets = append(seen.Outlets, outletOf(x.Sighting))
		if x.Power == fence.PowerOff && live && f.reopen(ctx, log, l, plan, x) {
			seen.Outlets[i].Power = string(x.Power)
		}
		if x.Alarm == "" {
			x.Alarm = alarmOf(x)
		}
		if x.Alarm == "" {
			log.Info("fence rehearsal", "method", x.Method, "device", x.Outlet.Device, "agent", x.Agent, "outcome", string(x.Power), "dur", x.Duration)
			continue
		}
		log.Error("fence rehearsal alarm", "method", x.Method, "device", x.Outlet.Device, "agent", x.Agent, "outcome", string(x.Power),
			"dur", x.Duration, "err", x.Alarm)
	}

	if len(answers) == 0 {
		return nil, nil
	}
	seen.Outlets = append(seen.Outlets, withdrawals(plan, answers)...)
	if _, err := f.Do(ctx, seen); err != nil {
		if ctx.Err() == nil {
			log.Warn("fence rehearsal is not in the ledger", "err", err)
		}
		return answers, err
	}
	return answers, nil
}

// alarmOf returns what is wrong with the answer of an outlet, "" if nothing is.
func alarmOf(x *Rehearsal) string {
	switch {
	case x.Power == fence.PowerNone:
		return fmt.Sprintf("outlet %v is unusable or does not answer: %s", x.Outlet, x.Reason)
	case x.Power == fence.PowerOff && x.Live:
		return fmt.Sprintf("outlet %v reports off, but the node is alive: it feeds another machine, or is not the node's only feed; "+
			"it is not used until it reports on", x.Outlet)
	}
	return ""
}

// awaitSign waits until an incarnation has given a sign of life after the given moment,
// and returns false if it does not within the expiry time. Only a node that does is proof
// that an answer of "off" is wrong: a node that has just lost its power is still logged in.
func (f *Fencing) awaitSign(ctx context.Context, l member.NodeID, after time.Time) bool {
	for until := after.Add(f.Settings.Expiry); ; {
		if f.heardOf(l, after) {
			return true
		}
		if time.Now().After(until) || !timing.Sleep(ctx, f.LookPeriod()) {
			return false
		}
	}
}

// heardOf reports whether a message of an incarnation has arrived after the given moment.
func (f *Fencing) heardOf(l member.NodeID, after time.Time) bool {
	var sessions []member.Session
	f.View(func(s *state.State) {
		for x := range s.Members().SessionsOf(l.Node) {
			if x.Incarnation != l.Incarnation || x.Expired {
				continue
			}
			sessions = append(sessions, *x)
		}
	})
	return f.Beats.LastMessage(sessions).After(after)
}

// RehearseNow tests the fence devices of a node, or with "" of all nodes that are logged in.
func (f *Fencing) RehearseNow(ctx context.Context, node string) ([]Rehearsal, error) {
	if f.devices.rehearser == nil {
		return nil, gulmerr.New(gulmerr.ErrUnavailable, "this server cannot test fence devices")
	}

	var ids []member.NodeID
	if node != "" {
		n, _ := f.Node(node) // a node that never logged in has outlets as well
		ids = []member.NodeID{{Node: node, Incarnation: n.Incarnation}}
	} else {
		f.View(func(s *state.State) { ids = loggedIn(s) })
	}

	answers := make([][]Rehearsal, len(ids))
	errs := make([]error, len(ids))
	slots := make(chan struct{}, maxRehearsals)
	var wg sync.WaitGroup
	for i, l := range ids {
		wg.Go(func() {
			slots <- struct{}{}
			answers[i], errs[i] = f.rehearseNode(ctx, l)
			<-slots
		})
	}
	wg.Wait()

	var all []Rehearsal
	for i := range ids {
		if errs[i] != nil {
			return nil, errs[i]
		}
		all = append(all, answers[i]...)
	}
	return all, nil
}
