//go:build e2e

package fencing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// succession is a leader that records its offers and stays the master, beside standbys that all give one answer.
type succession struct {
	tenure.Leader
	offers []string
	// failure is that of an offer to the first standby.
	failure error
	first   string

	answer Answer
	delay  time.Duration
}

func (s *succession) Offer(_ context.Context, server string) error {
	if server == s.first {
		s.offers = append(s.offers, "first")
		return s.failure
	}
	s.offers = append(s.offers, "second")
	return nil
}

// withSuccession expires n1. Its device answers all servers, and no standby has tried its fence.
func withSuccession(t *testing.T, test func(*rig, *succession, rigtest.LockServers)) {
	t.Helper()
	onDesk(t, func(r *rig, servers rigtest.LockServers) {
		r.Fail("n1")
		r.Config.Lock.FenceRetryPause, r.Config.Lock.FenceRetryPauseMax = time.Second, time.Second
		// Offers begin with the server that follows the master in the configuration.
		first := map[string]string{"lk1": "lk2", "lk2": "lk3", "lk3": "lk1"}[r.Server]
		s := &succession{Leader: r.Term.Leader, first: first}
		s.answer.Power = fence.PowerOn
		r.Term.Leader = s
		r.devices.AskStandby = func(ctx context.Context, _ string, _ member.NodeID, _ fence.Outlet) (Answer, error) {
			timing.Sleep(ctx, s.delay)
			return s.answer, ctx.Err()
		}
		test(r, s, servers)
	})
}

// failRound does what follows a failed round, and returns the offers that it has made.
func (r *rig) failRound(s *succession, l member.NodeID, round int) string {
	s.offers = nil
	r.pauseOrHandOver(r.Ctx, r.Log, l, round, r.Config)
	return strings.Join(s.offers, " ")
}

func TestHandover_OnlyToAServerWithABetterChance(t *testing.T) {
	const on, none, untested = fence.PowerOn, fence.PowerNone, fence.PowerUntested
	withSuccession(t, func(r *rig, s *succession, servers rigtest.LockServers) {
		mayDoBetter := func(server string) bool { return r.mayDoBetter(r.Ctx, server, rigtest.N1, firstTestLimit) }
		for _, tt := range []struct {
			own, other fence.Power
			tried      bool
			age        time.Duration
			want       bool
		}{
			{on, none, false, 0, false},
			{on, on, true, 0, false},
			{none, on, true, 0, true},
			{on, untested, false, 0, false},
			{untested, untested, false, 0, true},
			{untested, untested, true, 0, false},
			{untested, untested, true, untestedTurn + time.Second, true},
			{on, on, true, untestedTurn + time.Second, false},
			{on, on, false, 0, true},
		} {
			r.Began = time.Now().Add(-tt.age)
			r.Power.Set("n1", fencetest.Behaviour{Power: tt.own})
			s.answer.Power, s.answer.Tried = tt.other, tt.tried
			r.Want(fmt.Sprintf("%+v", tt), mayDoBetter(s.first), tt.want)
		}

		expired := r.Fail(r.Standbys[0])
		r.Power.Set("n1", fencetest.Behaviour{Power: none})
		r.Want("a server that the master may be fencing", mayDoBetter(r.Standbys[0]), false)
		r.devices.noteFailed(expired)
		r.Power.Set("n1", fencetest.Behaviour{Power: on})
		r.Want("a server that is to be fenced", mayDoBetter(r.Standbys[0]), false)
		r.Power.Set("n1", fencetest.Behaviour{Power: none})
		r.Want("the same, if the master does not reach the device", mayDoBetter(r.Standbys[0]), true)
		s.answer.Tried = true
		r.Want("the same, after its round", mayDoBetter(r.Standbys[0]), false)
		servers.Silence(r.Standbys[1])
		r.Await("its silence", func() bool { return !r.Follows(r.Standbys[1]) })
		r.Want("a silent server", mayDoBetter(r.Standbys[1]), false)
	})
}

// The handover follows the owed round at once, and would interrupt the agent of any other fence.
func TestHandover_OwedRoundStartsNoOtherFence(t *testing.T) {
	withSuccession(t, func(r *rig, _ *succession, _ rigtest.LockServers) {
		other := r.Fail("n2")
		r.Fail(r.Server)
		r.Want("before any attempt", r.fenceBlocked(rigtest.N1), blockedByHandover)

		for _, c := range []state.Command{
			state.FenceBegin{Term: r.Number, NodeID: rigtest.N1},
			state.FenceAttempted{Term: r.Number, NodeID: rigtest.N1, Attempt: member.Attempt{Outcome: string(fence.OutcomeFailed)}},
		} {
			r.Want("a refusal", r.doOrRefuse(r.Ctx, c, rigtest.N1), nil)
		}
		r.Want("the fence that has failed elsewhere", r.fenceBlocked(rigtest.N1), "")
		r.Want("another fence", r.fenceBlocked(other), blockedByHandover)

		r.devices.noteFailed(rigtest.N1)
		r.Want("after the round", r.fenceBlocked(rigtest.N1), blockedByHandover)
	})
}

func TestHandover_IsBoundedForEachFence(t *testing.T) {
	withSuccession(t, func(r *rig, s *succession, _ rigtest.LockServers) {
		for _, l := range []member.NodeID{rigtest.N1, {Node: "n1", Incarnation: 2}} {
			// The device answers, so the master retries once itself.
			for round, want := range []string{"", "first", "first", "first", ""} {
				r.Want(fmt.Sprint(l, " round ", round), r.failRound(s, l, round), want)
			}
		}
	})
}

func TestHandover_FollowsThePauseUnlessTheFenceIsBlockedOrOver(t *testing.T) {
	withSuccession(t, func(r *rig, s *succession, _ rigtest.LockServers) {
		r.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerNone})
		r.Want("without the device", r.failRound(s, rigtest.N1, 0), "first")
		s.offers = nil
		r.pauseOrHandOver(r.Within(r.fencePause(1)/2), r.Log, rigtest.N1, 1, r.Config)
		r.Want("offers for a fence that ends during the pause", len(s.offers), 0)
		r.PauseFencing()
		r.Want("while fencing is paused", r.failRound(s, rigtest.N1, 2), "")
	})
}

func TestHandover_ServerThatFailedToTakeOverLosesItsTurn(t *testing.T) {
	for failure, want := range map[error]string{replica.ErrTransferRefused: "first", errors.New("timeout"): "second"} {
		withSuccession(t, func(r *rig, s *succession, _ rigtest.LockServers) {
			r.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerNone})
			ask := r.devices.AskStandby
			r.devices.AskStandby = func(ctx context.Context, server string, l member.NodeID, o fence.Outlet) (Answer, error) {
				if server != s.first {
					return Answer{Sighting: fence.Sighting{Power: fence.PowerNone}}, nil
				}
				return ask(ctx, server, l, o)
			}
			s.failure = failure
			r.Want("while only the first reaches the device", r.failRound(s, rigtest.N1, 0), "first")
			r.devices.AskStandby, s.failure = ask, nil
			r.Want("after "+failure.Error(), r.failRound(s, rigtest.N1, 1), want)
			s.failure = failure
			r.Want("if it fails again", r.failRound(s, rigtest.N1, 2), "first second")
		})
	}
}

func TestHandover_SlowDeviceGetsMoreTimeInEachRound(t *testing.T) {
	withSuccession(t, func(r *rig, s *succession, _ rigtest.LockServers) {
		r.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerNone})
		s.delay = firstTestLimit + time.Second
		r.Want("first round", r.failRound(s, rigtest.N1, 0), "")
		r.Want("second round", r.failRound(s, rigtest.N1, 1), "first")
		s.delay = maxTestLimit + time.Second
		r.Want("above the limit", r.failRound(s, rigtest.N1, 100), "")
	})
}

// useMethods gives n1 methods, separated by spaces, whose devices are joined by "+".
func (r *rig) useMethods(methods string) {
	r.T.Helper()
	text := ""
	for i, method := range strings.Fields(methods) {
		text += fmt.Sprintf("m%d { %s { port = 1 } } ", i, strings.ReplaceAll(method, "+", " { port = 1 } "))
	}
	devices := `vm { agent = "fence_virsh" } dog { agent = "fence_watchdog" }`
	for _, name := range []string{"on", "tried", "dead", "untested", "unasked"} {
		devices += fmt.Sprintf(` %s { agent = "fence_sim" }`, name)
	}
	config, err := ccs.Parse(ccs.Source{
		Cluster: []byte(`cluster { name = "rig" lock_gulm { servers = ["n1"] } }`),
		Nodes:   []byte(`nodes { n1 { ip_interfaces { eth0 = "127.0.0.1" } fence { ` + strings.ReplaceAll(text, "dog { port = 1 }", "dog { }") + `} } }`),
		Fence:   []byte(`fence_devices { ` + devices + ` }`),
	})
	r.Must(err)
	r.Config = config
}

func TestStanding_IsTheWorstDeviceOfTheBestMethod(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.Fail("n1")
		r.devices.AskStandby = func(_ context.Context, _ string, _ member.NodeID, o fence.Outlet) (a Answer, _ error) {
			if o.Device == "unasked" {
				return a, errNoContact
			}
			a.Power = map[string]fence.Power{"on": fence.PowerOn, "tried": fence.PowerOn, "dead": fence.PowerNone, "untested": fence.PowerUntested}[o.Device]
			a.Tried = o.Device == "tried"
			return a, nil
		}
		for methods, want := range map[string]standing{
			"on": {reachYes, false}, "tried+on": {reachYes, true}, "on+dead": {reachNo, false}, "untested+on": {reachUnknown, false},
			"dead on": {reachYes, false}, "untested dead": {reachUnknown, false}, "unasked": {reachUnknown, false},
		} {
			r.useMethods(methods)
			r.Want(methods, r.askServer(r.Ctx, r.Standbys[0], rigtest.N1, maxTestLimit), want)
		}
	})
}

func TestStanding_OfStepsWithoutADevice(t *testing.T) {
	for agent, want := range map[string]reach{fence.ManualAgent: reachNo, fence.KdumpAgent: reachNo, "fence_heuristics_ping": reachYes} {
		if got := reachOf(fence.Step{Agent: agent}, fence.PowerUntested, nil); got != want {
			t.Errorf("%s: %v, want %v", agent, got, want)
		}
	}
}

// leaving is a leader that says when it is asked to hand over.
type leaving struct {
	tenure.Leader
	asked func()
}

func (l *leaving) Transfer(context.Context, ...string) error {
	l.asked()
	return nil
}

func TestHandover_InterruptsNoAgent(t *testing.T) {
	for _, c := range []struct {
		delay, wait time.Duration
		ends        bool
	}{{10 * time.Second, 10 * time.Second, true}, {time.Hour, switchingLimit, false}} {
		withSuccession(t, func(r *rig, s *succession, _ rigtest.LockServers) {
			r.Power.Set("n1", fencetest.Behaviour{Delay: c.delay})
			ctx, endTerm := context.WithCancel(r.Ctx)
			var running sync.WaitGroup
			defer running.Wait()
			defer endTerm()
			began, isOpen := time.Now(), func() bool {
				n, _ := r.Node("n1")
				return slices.ContainsFunc(n.Fence.Attempts, func(a member.Attempt) bool { return a.Open })
			}
			r.Term.Leader = &leaving{Leader: s.Leader, asked: func() {
				if waited := time.Since(began); waited < c.wait || waited > c.wait+5*time.Second || isOpen() == c.ends {
					t.Errorf("an agent of %v: handover after %v, while it runs: %t", c.delay, waited, isOpen())
				}
				endTerm()
			}}
			running.Go(func() { r.fenceNode(ctx, ctx, rigtest.N1) })
			r.Await("the agent", isOpen)
			r.handOver(ctx, r.Log, r.Fail(r.Server))
		})
	}
}
