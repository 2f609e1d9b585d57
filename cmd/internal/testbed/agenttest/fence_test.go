//go:build e2e

package agenttest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// device is a kind of fence device, with its agent.
type device struct {
	agent string
	// tools are the other programs that it needs.
	tools []string
	// scripts are written to the cluster's bin directory.
	scripts map[string]string
	// attach starts a model of the device for one machine, and returns its entry in fence.ccs.
	attach func(*site, *machine) params
	// resetOnly: the machine restarts by itself, and must never be sent a power-on.
	resetOnly bool
	scenarios []scenario
}

// scenario is how one machine fails, and what must follow.
type scenario struct {
	title string
	// failsAs is the state in which the machine is when its heartbeats stop.
	failsAs state
	// params override those of the device.
	params params
	// msgwait, for SBD, is that of the disk in seconds; noDaemon says that the node runs no sbd.
	msgwait  int
	noDaemon bool
	// vanishes: the device accepts the first off, does not execute it, and no longer knows the machine.
	vanishes bool
	// slowStop: the device accepts each off, and the machine runs on until finishStop.
	slowStop bool
	// unknownState, for a PDU: the outlet of a missing machine exists, and its state is unknown.
	unknownState bool

	// alarm: the rehearsal must object.
	alarm bool
	// repair is set if no proof is possible, so the lock must stay retained. After repair it must be granted.
	repair func(*site, *machine)
	// ends is the final state of the machine; the default is rebooted.
	ends state

	// failover repeats the scenario with the master killed at each of its requests.
	failover bool
	// holdAt is the number of the request, from 1, during which the master is killed; 0 for none.
	holdAt int
	// takesEffect: the device executes that request after the master is gone.
	takesEffect bool
}

// reappear repairs a missing machine, as if it had migrated back.
func reappear(_ *site, m *machine) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hidden = false
}

// finishStop ends a slow stop between two rounds.
func finishStop(_ *site, m *machine) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.slowStop = false
	m.enter(off)
}

// acknowledge is the operator who switches the machine off by hand.
func acknowledge(s *site, m *machine) {
	m.mu.Lock()
	m.enter(off)
	m.hidden = true // or the fence might succeed first
	m.mu.Unlock()
	s.admin(func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
		_, err := admin.AcknowledgeFence(ctx, &gulmv1.AcknowledgeFenceRequest{Node: m.name, Operator: "test"})
		return err
	})
}

// testDevice runs the scenarios of a device, and learns from them which requests a fence makes. Then it kills the master
// at each of those.
func testDevice(t *testing.T, d device) {
	for _, tool := range append(d.tools, d.agent) {
		proctest.Need(t, tool)
	}
	t.Parallel()
	var interrupted []scenario
	passed := t.Run("states", func(t *testing.T) {
		s := newSite(t, d, d.scenarios)
		s.failAll()
		for _, m := range s.machines {
			if m.repair != nil {
				s.checkRetained(m)
				m.repair(s, m)
			}
		}
		s.checkFenced()
		for _, m := range s.machines {
			if m.failover {
				interrupted = append(interrupted, interruptions(m.scenario, m.now().requests)...)
			}
		}
	})
	if !passed {
		return
	}
	t.Run("failover", func(t *testing.T) {
		if len(interrupted) == 0 {
			t.Fatal("no requests to interrupt: the subtest states has to run first")
		}
		s := newSite(t, d, interrupted)
		s.failAll()
		s.killMasterAtHolds()
		s.checkFenced()
	})
}

// interruptions returns a scenario for each request of a fence, and a second one if the request can change something.
func interruptions(base scenario, requests []request) (all []scenario) {
	for i, r := range requests {
		sc := base
		sc.holdAt = i + 1
		sc.title = fmt.Sprintf("%s, master killed at request %d: %s", base.title, i+1, r)
		all = append(all, sc)
		if r != query {
			sc.takesEffect = true
			sc.title += ", which takes effect"
			all = append(all, sc)
		}
	}
	return all
}

func (s *site) failAll() {
	s.t.Helper()
	s.rehearse()
	for _, m := range s.machines {
		if m.isGranted() {
			s.t.Fatalf("the lock of %v was granted before it failed", m)
		}
		m.fail()
	}
}

// await waits until ok accepts the machine. Only a fence without a new request for a whole deadline counts as stuck, since
// many run at once. One that repeats its requests without end is stuck, too.
func (s *site) await(m *machine, what string, ok func(snapshot) bool) {
	s.t.Helper()
	const maxRequests = 100
	for seen, since := 0, time.Now(); ; time.Sleep(50 * time.Millisecond) {
		now := m.now()
		if n := m.lateWrites(); n > 0 {
			s.t.Errorf("%v wrote after its lock was granted to another node; requests: %v", m, now.requests)
			return
		}
		if ok(now) {
			return
		}
		if len(now.requests) > seen {
			seen, since = len(now.requests), time.Now()
		}
		if time.Since(since) > proctest.Deadline || seen > maxRequests {
			s.t.Fatalf("%v: waited in vain for %s; granted: %t, %+v\n%v", m, what, m.isGranted(), now, s.ledger(m))
		}
	}
}

// checkRetained waits until the fence has failed twice: a second attempt must not take the first for a proof.
func (s *site) checkRetained(m *machine) {
	s.t.Helper()
	// A device that is missing sees no requests, so only the rounds show progress. Each takes the agent's whole timeout.
	for round := uint32(1); round <= 2; round++ {
		s.await(m, fmt.Sprint("the failure of round ", round), func(snapshot) bool {
			time.Sleep(time.Second) // the ledger is costly to poll
			return m.isGranted() || s.ledger(m).GetFence().GetRounds() > round
		})
	}
	if m.isGranted() {
		s.t.Fatalf("the lock of %v was granted without a proof: %v", m, s.ledger(m))
	}
}

// killMasterAtHolds kills the master when every fence is blocked in its request.
func (s *site) killMasterAtHolds() {
	s.t.Helper()
	for _, m := range s.machines {
		// A fence ends before that request only if the one that was counted had to repeat an agent.
		s.await(m, "the request to hold", func(now snapshot) bool { return now.holding || s.finished(m, now) })
	}
	s.Kill(s.Master())
	held := 0
	for _, m := range s.machines {
		if m.release() {
			held++
		}
	}
	s.t.Logf("killed the master during %d of %d fences", held, len(s.machines))
	if held == 0 {
		s.t.Fatal("no fence was interrupted")
	}
}

// finished reports whether the lock has moved, and the machine is in its final state. An agent ends a power-on with a query.
func (s *site) finished(m *machine, now snapshot) bool {
	if !m.isGranted() || now.state != cmp.Or(m.ends, rebooted) {
		return false
	}
	return s.device.resetOnly || now.state != rebooted || now.requests[len(now.requests)-1] == query
}

// stoppedAgain reports whether an on has undone an off, so that another off had to follow.
func stoppedAgain(requests []request) bool {
	switches := slices.Compact(slices.DeleteFunc(slices.Clone(requests), func(r request) bool { return r == query }))
	first := slices.Index(switches, powerOff)
	return first >= 0 && slices.Contains(switches[first+1:], powerOff)
}

// checkFenced checks that all locks are granted, all machines end as they should, and none has written after the grant.
func (s *site) checkFenced() {
	s.t.Helper()
	for _, m := range s.machines {
		s.await(m, fmt.Sprint("the grant and the state ", cmp.Or(m.ends, rebooted)), func(now snapshot) bool { return s.finished(m, now) })
	}
	for _, m := range s.machines {
		now := m.now()
		s.t.Logf("%v: %d late writes, %s after %v", m, m.lateWrites(), now.state, now.requests)
		if m.lateWrites() > 0 || now.state != cmp.Or(m.ends, rebooted) {
			s.t.Errorf("%v: want no late write and the state %s: %v", m, cmp.Or(m.ends, rebooted), s.ledger(m))
		}
		if stoppedAgain(now.requests) {
			s.t.Errorf("%v was started between two offs of one fence", m)
		}
		if (s.device.resetOnly || m.ends == off) && slices.Contains(now.requests, powerOn) && m.repair == nil {
			s.t.Errorf("%v was sent a power-on", m)
		}
	}
}
