package gulmtest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
)

const (
	// probePeriod is how often each node takes a free lock, and how often the status is read while one cannot.
	probePeriod = 2 * time.Second
	// falseWellLimit is how long the status may say "All is well" meanwhile. It covers the time that the master
	// needs to notice a fault.
	falseWellLimit = 16 * time.Second
)

// statusCheck checks that "All is well" does not persist while a node that the status lists as logged in cannot
// take a lock that no other wants.
type statusCheck struct {
	cluster  *Cluster
	diagnose func() *diagnosis.Cluster
	// report gets a violation; the check ends then.
	report func(text string)

	mu sync.Mutex
	// failing has since when each client has been trying in vain; the zero time while it pauses after a success.
	failing map[*client.Node]time.Time
}

// checkStatus runs a statusCheck until ctx ends, if the nodes log in by themselves: it uses their sessions.
func (x *Chaos) checkStatus(ctx context.Context) {
	if c := x.Cluster; x.Workload.Program == nil {
		check := &statusCheck{cluster: c, diagnose: c.Diagnose, report: func(text string) { c.t.Errorf("%s%s", text, c.describe()) }}
		check.run(ctx)
	}
}

// run checks until ctx ends.
func (s *statusCheck) run(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	s.failing = map[*client.Node]time.Time{}
	started := map[*client.Node]bool{}
	var notWell time.Time // when the status last named a problem, or was not read
	for ; ctx.Err() == nil; timing.Sleep(ctx, probePeriod) {
		var present []*client.Node
		for _, name := range s.cluster.NodeNames() {
			if n := s.cluster.Node(name); n.Up() {
				present = append(present, n.clients()...)
			}
		}
		for _, n := range present {
			if !started[n] {
				started[n] = true
				probes.Go(func() { s.probe(ctx, n) })
			}
		}
		stuck := s.stuck(present, probePeriod)
		if len(stuck) == 0 || !isWellFor(s.diagnose(), stuck) {
			notWell = time.Now()
			continue
		}
		if stuck = s.stuck(stuck, falseWellLimit); time.Since(notWell) >= falseWellLimit && isWellFor(s.diagnose(), stuck) {
			s.report(fmt.Sprintf("the status has said \"All is well\" for %v, while node %s could not take a free lock", falseWellLimit, stuck[0].Name()))
			return
		}
	}
}

// stuck returns those of the clients that have been trying in vain for at least limit.
func (s *statusCheck) stuck(clients []*client.Node, limit time.Duration) []*client.Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(clients), func(n *client.Node) bool {
		return s.failing[n].IsZero() || time.Since(s.failing[n]) < limit || n.Err() != nil
	})
}

// isWellFor reports whether the status names no problem, and lists one of the clients as logged in. One that is
// cut off may not know that it was fenced.
func isWellFor(c *diagnosis.Cluster, clients []*client.Node) bool {
	loggedIn := func(n *gulmv1.Node) bool {
		return n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN && slices.ContainsFunc(clients, func(x *client.Node) bool {
			return x.Name() == n.GetName() && x.Incarnation() == n.GetIncarnation()
		})
	}
	explains := func(p diagnosis.Problem) bool { return p.Kind != diagnosis.KindAbsent } // an absent node blocks no other
	return !slices.ContainsFunc(c.All(time.Now()), explains) && slices.ContainsFunc(c.Best.GetNodes(), loggedIn)
}

// probe takes and releases a lock of the client's own until its session or ctx ends.
func (s *statusCheck) probe(ctx context.Context, n *client.Node) {
	setFailing := func(since time.Time) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if since.IsZero() || s.failing[n].IsZero() {
			s.failing[n] = since
		}
	}
	var space *client.Lockspace
	for ; ctx.Err() == nil && n.Err() == nil; timing.Sleep(ctx, probePeriod) {
		setFailing(time.Now())
		if space == nil {
			space, _ = n.Join(ctx, "status probe", client.JoinOptions{}) // a failure counts like one of the lock
		}
		if space == nil {
			continue
		}
		// NL conflicts with nothing, not even with what an earlier incarnation has left.
		if l, err := space.Lock(ctx, n.Name(), client.NL); err == nil && l.UnlockWait(ctx) == nil {
			setFailing(time.Time{})
		}
	}
}
