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
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

const (
	// firstRehearsal is how long after the login of a node, or the beginning of a term,
	// its devices are tested first, unless the interval is shorter.
	firstRehearsal = 10 * time.Second
	// intervalCheck is how often it is checked whether the interval has changed, or a server has no answer.
	intervalCheck = 10 * time.Second
	// operatorPatience is after how long an operator's rehearsal asks no further standby; gulm_tool waits for five minutes.
	operatorPatience = 4 * time.Minute
	// maxRehearsals is for how many nodes devices are tested at once.
	maxRehearsals = 4
)

// Rehearsal is the answer of one outlet of a node.
type Rehearsal struct {
	member.NodeID
	fence.Sighting
	// Live: the node gave a sign of life after the outlet was asked.
	Live bool
	// Alarm is why the node could not be fenced by this outlet if it failed now, or after one server failure;
	// empty if it could.
	Alarm string
	// servers is a pointer, which may be nil, because released programs can compare rehearsals.
	servers *[]ServerAnswer
	// reportedTo is the standby whose answer this is; empty for the master's own.
	reportedTo string
}

// Servers returns the outlet's answer to each server that could have to fence the node.
func (r Rehearsal) Servers() []ServerAnswer {
	if r.servers == nil {
		return nil
	}
	return *r.servers
}

// RehearseNodes tests the fence devices of each live node every fence_rehearsal_interval, so that
// a fault is known before the node has to be fenced.
func (f *Fencing) RehearseNodes(ctx context.Context) error {
	if f.devices.rehearser == nil {
		<-ctx.Done()
		return nil
	}

	return f.RunWorkers(ctx, loggedIn, func(ctx context.Context, l member.NodeID) {
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { f.watchPrerequisites(ctx, l) })
		wg.Go(func() { f.watchUnseen(ctx, l) })
		for pause := firstRehearsal; f.awaitRehearsal(ctx, l, pause); pause = math.MaxInt64 {
			_, _ = f.rehearseNode(ctx, l) // errors are logged there
		}
	})
}

// awaitRehearsal waits for fence_rehearsal_interval, which may change meanwhile, but no longer
// than pause, unless there is no interval. Meanwhile it fills the gaps of the last rehearsal. It reports false if ctx ended.
func (f *Fencing) awaitRehearsal(ctx context.Context, l member.NodeID, pause time.Duration) bool {
	for began := time.Now(); ; {
		left := intervalCheck
		if interval := f.Cluster().Lock.FenceRehearsalInterval; interval > 0 {
			if f.fillGaps(ctx, l) {
				return true // only a whole rehearsal brings that off into the ledger
			}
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

// rehearseNode has all outlets of a node asked for their state, first by this server and then by the others. It records the
// answers in the ledger, and returns them also if that fails.
func (f *Fencing) rehearseNode(ctx context.Context, l member.NodeID) ([]Rehearsal, error) {
	return f.rehearseUntil(ctx, ctx, l)
}

// rehearseUntil is rehearseNode, but asks the other servers only until patience ends.
func (f *Fencing) rehearseUntil(ctx, patience context.Context, l member.NodeID) ([]Rehearsal, error) {
	if f.Cluster().LeasesOnly() {
		return nil, nil
	}
	plan, ok := f.Cluster().RehearsalPlan(l.Node)
	if !ok {
		f.Log.Error("fence device test: node has no fence methods in the configuration", "node", l.Node, "incarnation", l.Incarnation)
		return nil, gulmerr.New(gulmerr.ErrUnknownNode, "node %s has no fence methods in the configuration", l.Node)
	}
	select {
	case f.rehearsing <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	answers, err := f.askLocally(ctx, l, plan)
	<-f.rehearsing
	if err != nil {
		return nil, err
	}

	// What needs no other server is recorded at once, since a fence may depend on it.
	settled, open := f.sortAnswers(plan, answers)
	if err := f.recordRehearsal(ctx, l, plan, settled); err != nil {
		return f.withServers(l.Node, answers), err
	}
	began := time.Now()
	f.askServers(patience, l, plan, func(server string, o fence.Outlet) bool {
		// SBD and the watchdog also fail by the node's fault. The test of a standby shows whether this server is at fault.
		return server != f.Server || slices.ContainsFunc(settled, func(x *Rehearsal) bool { return x.Outlet == o && x.Power == fence.PowerNone })
	})
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	for _, x := range answers {
		if hasOutlet(plan.Prerequisites(), x.Outlet) {
			continue
		}
		if f.adoptAnswer(x, began) && !slices.Contains(open, x) {
			open = append(open, x)
		}
	}
	err = f.recordRehearsal(ctx, l, plan, open)
	return f.withServers(l.Node, answers), err
}

// sortAnswers notes the answers to this server. Open are those that enter the ledger only after the other servers have answered.
func (f *Fencing) sortAnswers(plan fence.Plan, answers []*Rehearsal) (settled, open []*Rehearsal) {
	f.access.trim(plan)
	for _, x := range answers {
		switch {
		case x.Power == fence.PowerOn && f.devices.Trust(plan.Node, x.Outlet) == fence.TrustWrong: // it may still report off to another
			open = append(open, x)
		case x.Power != fence.PowerNone:
			settled = append(settled, x)
		case hasOutlet(plan.Prerequisites(), x.Outlet): // only the master tests the node's part
			settled = append(settled, x)
			continue
		default:
			open = append(open, x)
		}
		f.access.note(plan.Node, x.Outlet, f.Server, x.Sighting)
	}
	return settled, open
}

// adoptAnswer replaces an answer by a weightier one that another server has got since the given moment, and reports whether
// it did. So the ledger does not depend on which server is master. Off outweighs on: that server's address may lead to another
// device, whose off it would take for a proof if the outlet were trusted.
func (f *Fencing) adoptAnswer(x *Rehearsal, since time.Time) bool {
	for _, power := range []fence.Power{fence.PowerOff, fence.PowerOn, fence.PowerAnswers, fence.PowerUntested} {
		if x.Power == power {
			break
		}
		for _, server := range f.fencersOf(x.NodeID.Node) {
			if other := f.access.answer(x.NodeID.Node, x.Outlet, server); other.Power == power && !other.Start.Before(since) {
				x.Power, x.Reason, x.Start, x.Duration = other.Power, other.Reason, other.Start, other.Duration
				x.reportedTo = server
				return true
			}
		}
	}
	return false
}

// withServers adds the answers to each server, and the alarm if too few of them can fence the node.
func (f *Fencing) withServers(node string, answers []*Rehearsal) (all []Rehearsal) {
	for _, x := range answers {
		x.servers = new(f.answersOf(node, x.Outlet))
		if x.Alarm == "" && slices.ContainsFunc(x.Servers(), func(a ServerAnswer) bool { return a.Power == fence.PowerNone }) {
			x.Alarm = f.exposure(node)
		}
		all = append(all, *x)
	}
	return all
}

// rehearsePlan tests the steps of a plan from this server alone, and records the answers. Errors are logged.
func (f *Fencing) rehearsePlan(ctx context.Context, l member.NodeID, plan fence.Plan) {
	if answers, err := f.askLocally(ctx, l, plan); err == nil {
		_ = f.recordRehearsal(ctx, l, plan, answers)
	}
}

// askLocally returns what the outlets of a plan answer to this server. The error is that of ctx.
func (f *Fencing) askLocally(ctx context.Context, l member.NodeID, plan fence.Plan) ([]*Rehearsal, error) {
	log := f.Log.With("node", l.Node, "incarnation", l.Incarnation)
	var session uint64
	f.View(func(s *state.State) {
		session = sbdSession(s, l)
		n, _ := s.Members().Node(l.Node)
		timeout := s.Guard(l).Timeout
		plan.LoggedIn = n.State == member.LoggedIn && n.Incarnation == l.Incarnation
		plan.Watchdog = time.Duration(timeout) * time.Millisecond
		plan.WatchdogWithdrawn = s.Guard(l).Withdrawn
	})
	plan.MayPing = f.mayPing(l, member.LoggedIn)

	var answers []*Rehearsal
	err := f.devices.rehearser.Rehearse(ctx, plan, func(x fence.Sighting) {
		answers = append(answers, &Rehearsal{NodeID: l, Sighting: x})
		if x.Answered {
			f.recordAnswer(ctx, log, session, x) // at once: the node may fail before its next heartbeat
		}
	})
	return answers, err
}

// recordRehearsal judges answers by whether their node is alive, and writes them into the ledger.
func (f *Fencing) recordRehearsal(ctx context.Context, l member.NodeID, plan fence.Plan, answers []*Rehearsal) error {
	if len(answers) == 0 {
		return nil
	}
	log := f.Log.With("node", l.Node, "incarnation", l.Incarnation)
	seen := state.FenceSeen{Term: f.Number, Node: l.Node}
	answered := time.Now()
	if slices.ContainsFunc(answers, func(x *Rehearsal) bool { return x.Power == fence.PowerOff || x.Power == fence.PowerNone }) {
		answered = answered.Add(f.LookPeriod()) // the last messages of a dead machine may still be in a buffer
	}
	live := f.awaitSign(ctx, l, answered)
	if live {
		seen.Alive = l.Incarnation
	}

	for i, x := range answers {
		x.Live = live
		seen.Outlets = append(seen.Outlets, outletOf(x.Sighting))
		if x.Power == fence.PowerOff && live && f.reopen(ctx, log, l, plan, x) {
			seen.Outlets[i].Power = string(x.Power)
		}
		if x.Alarm == "" {
			x.Alarm = alarmOf(x)
		}
		if x.Alarm == "" {
			log.Info("fence device test", "method", x.Method, "device", x.Outlet.Device, "agent", x.Agent, "outcome", string(x.Power), "dur", x.Duration)
			continue
		}
		log.Error("fence device test alarm", "method", x.Method, "device", x.Outlet.Device, "agent", x.Agent, "outcome", string(x.Power),
			"dur", x.Duration, "err", x.Alarm)
	}

	seen.Outlets = append(seen.Outlets, withdrawals(plan, answers)...)
	if _, err := f.Do(ctx, seen); err != nil {
		if ctx.Err() == nil {
			log.Warn("fence device test is not in the ledger", "err", err)
		}
		return err
	}
	return nil
}

// alarmOf returns what is wrong with the answer of an outlet, "" if nothing is.
func alarmOf(x *Rehearsal) string {
	switch {
	case x.Power == fence.PowerNone:
		return fmt.Sprintf("outlet %v is unusable or does not answer: %s", x.Outlet, x.Reason)
	case x.Power == fence.PowerOff && x.Live && x.reportedTo != "":
		return fmt.Sprintf("outlet %v reports off to lock server %s, but the node is alive: the plug is wrong, or the address leads to "+
			"another device from there; no server uses it until it reports on", x.Outlet, x.reportedTo)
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
		if n, _ := f.Node(l.Node); n.State != member.LoggedIn { // its next sign of life is that of another incarnation
			return false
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

// toRehearse lists the nodes that are logged in, and the others that have fence methods: a failed node needs its devices most.
func (f *Fencing) toRehearse(s *state.State) []member.NodeID {
	ids, cluster := loggedIn(s), f.Cluster()
	for i := range cluster.Nodes {
		name := cluster.Nodes[i].Name
		n, _ := s.Members().Node(name)
		neverFenced := cluster.IsServer(name) && !cluster.Lock.FenceServers && n.Incarnation == 0 // no node daemon has run there
		if _, hasPlan := cluster.RehearsalPlan(name); hasPlan && n.State != member.LoggedIn && !neverFenced {
			ids = append(ids, member.NodeID{Node: name, Incarnation: n.Incarnation})
		}
	}
	return ids
}

// RehearseNow tests the fence devices of a node, or with "" of all nodes.
func (f *Fencing) RehearseNow(ctx context.Context, node string) ([]Rehearsal, error) {
	if f.devices.rehearser == nil {
		return nil, gulmerr.New(gulmerr.ErrUnavailable, "this server cannot test fence devices")
	}

	var ids []member.NodeID
	if node != "" {
		n, _ := f.Node(node) // a node that never logged in has outlets as well
		ids = []member.NodeID{{Node: node, Incarnation: n.Incarnation}}
	} else {
		f.View(func(s *state.State) { ids = f.toRehearse(s) })
	}

	patience, cancel := context.WithTimeout(ctx, operatorPatience)
	defer cancel()
	answers := make([][]Rehearsal, len(ids))
	errs := make([]error, len(ids))
	var wg sync.WaitGroup
	for i, l := range ids {
		wg.Go(func() {
			answers[i], errs[i] = f.rehearseUntil(ctx, patience, l)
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
