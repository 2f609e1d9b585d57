package timeouts

import (
	"errors"
	"strings"
	"testing"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/servertest"
)

// attempts returns a node whose fence attempts took these times.
func attempts(device string, took ...int64) *gulmv1.Node {
	n := &gulmv1.Node{Name: "fs07", Fence: &gulmv1.Fence{}}
	for _, d := range took {
		n.Fence.Attempts = append(n.Fence.Attempts, &gulmv1.FenceAttempt{Device: device, Agent: "fence_apc off", Outcome: "ok", DurationMs: d})
	}
	n.Fence.Attempts = append(n.Fence.Attempts, &gulmv1.FenceAttempt{Device: device, Agent: "fence_apc off", Outcome: "timed out", DurationMs: 1})
	return n
}

func TestExplain_Sums(t *testing.T) {
	list, err := explainAll(tooltest.DefaultTimeouts(tooltest.TwoMethods()), []*gulmv1.Node{attempts("feed1", 700, 900), attempts("feed2", 500)}, nil)
	if err != nil || len(list) != 1 {
		t.Fatalf("%d explanations, %v", len(list), err)
	}
	e := list[0]
	const seconds, round = time.Second, roundLimit
	near := func(what string, got, want time.Duration) {
		t.Helper()
		if (got - want).Abs() > time.Millisecond {
			t.Errorf("%s is %v, want %v", what, got, want)
		}
	}
	// A beat every 4/3 s; an agent may be quicker than it ever was.
	near("best", e.sum.best, 6*seconds-4*seconds/3)
	// Silence and look; a message on its way at both ends, 2 + 2 + 6 + 5 + 1 rounds;
	// 4 and 2 runs.
	around := 6500*time.Millisecond + 17*round
	near("worst", e.sum.worst, around+6*10*seconds)
	near("as measured", e.sum.usual, around+1400*time.Millisecond)
	// The other method: 2 runs, 4 rounds, and 7 s for the agent before to be killed.
	near("with the other method", e.sumMethods.worst, e.sum.worst+7*seconds+2*20*seconds+4*round)
	// A takeover and the grace, less the silence, of which half a round is no part.
	near("what a takeover adds", e.sumTakeover.worst-e.sum.worst, 5*seconds+4*round-round/2)
	near("a takeover at best", e.sumTakeover.best, 6*seconds)
	// At the worst moment all but the proof is done, and the fence comes once more.
	rest := e.sum.worst - 6*seconds - round/2
	near("at the worst moment", e.sumMoment.worst, e.sum.worst+5*seconds+4*round+rest)

	// A slow round was measured: so slow they may all be.
	slow := tooltest.DefaultTimeouts(tooltest.TwoMethods())
	slow.RoundMs = 1000
	if list, err = explainAll(slow, nil, nil); err != nil || list[0].sum.worst != e.sum.worst+17*(seconds-round) {
		t.Errorf("worst with slow rounds: %v, %v", list[0].sum.worst, err)
	}
	quick := tooltest.DefaultTimeouts(tooltest.TwoMethods())
	quick.RoundMs = 4
	list, err = explainAll(quick, []*gulmv1.Node{attempts("feed1", 900), attempts("feed2", 500)}, nil)
	if err != nil || list[0].sum.worst != e.sum.worst {
		t.Fatalf("worst with quick rounds: %v, %v", list[0].sum.worst, err)
	}
	near("as measured, with quick rounds", list[0].sum.usual, 6500*time.Millisecond+17*4*time.Millisecond+1400*time.Millisecond)

	// One of the feeds was never used: nothing is said about both.
	if list, err = explainAll(tooltest.DefaultTimeouts(tooltest.TwoMethods()), []*gulmv1.Node{attempts("feed1", 700)}, nil); err != nil || list[0].sum.usual != unbounded {
		t.Errorf("measured %v, %v", list[0].sum.usual, err)
	}
	// The time that an operator takes is unknown.
	n := tooltest.TwoMethods()
	n.Methods[1].Steps[0].Agent = manualAgent
	if list, err = explainAll(tooltest.DefaultTimeouts(n), nil, nil); err != nil || list[0].sumMethods.worst != unbounded || list[0].sum.worst == unbounded {
		t.Errorf("worst %v with an operator, %v", list[0].sumMethods.worst, err)
	}
	n.Methods = n.Methods[1:]
	if list, err = explainAll(tooltest.DefaultTimeouts(n), nil, nil); err != nil || list[0].sum.worst != unbounded || list[0].sumTakeover.worst != unbounded ||
		list[0].sumMoment.worst != unbounded {
		t.Errorf("worst %v with an operator only, %v", list[0].sum.worst, err)
	}
}

// TestExplain_LongerPromisedExpiry: the explanation counts the longest expiry time that a
// process was told at login, and shows its watchdog.
func TestExplain_LongerPromisedExpiry(t *testing.T) {
	other := tooltest.TwoMethods()
	other.Node = "fs02"
	known := &gulmv1.Node{Name: "fs01", Sessions: []*gulmv1.Session{{ExpiryMs: 45_000, WatchdogMs: 20_000}, {ExpiryMs: 6000}}}
	list, err := explainAll(tooltest.DefaultTimeouts(tooltest.TwoMethods(), other), []*gulmv1.Node{known}, nil)
	if err != nil || len(list) != 2 {
		t.Fatalf("%d explanations, %v", len(list), err)
	}
	if more := list[0].sum.worst - list[1].sum.worst; more != 39*time.Second {
		t.Errorf("an older promise adds %v", more)
	}
	last := list[0].own[len(list[0].own)-1]
	if last.Key != "watchdog" || last.worst != 25*time.Second {
		t.Errorf("the last deadline is %+v", last)
	}
	if list, err = explainAll(tooltest.DefaultTimeouts(tooltest.TwoMethods(), other), nil, nil); err != nil || len(list) != 1 || len(list[0].nodes) != 2 {
		t.Errorf("equal nodes are not put together: %d, %v", len(list), err)
	}
	if _, err = explainAll(tooltest.DefaultTimeouts(), nil, []string{"fs09"}); !errors.Is(err, gulmerr.ErrUnknownNode) {
		t.Errorf("an unknown node: %v", err)
	}
}

// TestTimeouts_DefaultSettings: with the default settings a lock is granted in less than
// 8 s plus the time of the fence agents, and the node knows of its loss a second before the
// servers may expire it.
func TestTimeouts_DefaultSettings(t *testing.T) {
	c, err := ccs.Load("../../../../deploy/examples/three")
	if err != nil {
		t.Fatal(err)
	}
	settings := servertest.RpcTimeoutsOf(c, 0, 0)
	settings.RoundMs = 50 // what disks that have other things to do need
	list, err := explainAll(settings, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range list {
		var without []term // fence agents: their devices decide
		for _, x := range e.grant {
			if !strings.HasPrefix(x.Key, "fence ") {
				without = append(without, x)
			}
		}
		if usual := add(without).usual; usual >= 8*time.Second {
			t.Errorf("%v: %v without the fence agents", e.nodes, usual)
		}
		if lost := e.own[1]; e.takeover[3].worst-lost.worst != time.Second {
			t.Errorf("lost %v, expiry %v", lost.worst, e.takeover[3].worst)
		}
	}
}

// TestExplain_Watchdog: the wait for a node's watchdog includes the configured margins, the
// expiry time that the node was told, and the time limit that it reported.
func TestExplain_Watchdog(t *testing.T) {
	n := &gulmv1.NodeTimeouts{Node: "fs01", Methods: []*gulmv1.MethodTimeouts{{Method: "dog", Steps: []*gulmv1.StepTimeouts{
		{Device: "dog", Agent: "fence_watchdog", Action: "reboot", LimitMs: 21_000},
	}}}}
	known := &gulmv1.Node{Name: "fs01", Sessions: []*gulmv1.Session{{ExpiryMs: 45_000, WatchdogMs: 20_000}}}
	list, err := explainAll(tooltest.DefaultTimeouts(n), []*gulmv1.Node{known}, nil)
	if err != nil || len(list) != 1 {
		t.Fatalf("%d explanations, %v", len(list), err)
	}
	wait := list[0].grant[4]
	if wait.Key != "fence dog/dog" || wait.best != 21*time.Second || wait.worst != (21+39+20)*time.Second {
		t.Errorf("the wait is %+v", wait)
	}
}

// TestLease_explain: the wait for each lockspace under a lease is explained. It is never
// shorter than the time until the node is expired.
func TestLease_explain(t *testing.T) {
	now := &gulmv1.Node{Leases: []*gulmv1.Lease{{Lockspace: "short", TimeMs: 6000}, {Lockspace: "long", TimeMs: 30_000}}}
	x := &explainer{
		settings: &gulmv1.TimeoutsReply{LookMs: 500}, expiry: 6 * time.Second, slow: 10 * time.Millisecond, limit: 250 * time.Millisecond,
	}
	terms := x.leases(now, time.Second)
	if len(terms) != 2 {
		t.Fatalf("%d terms", len(terms))
	}
	for i, want := range []struct {
		key         string
		best, worst time.Duration
	}{
		{"lease short", 5 * time.Second, 7*time.Second + timing.LeaseMargin + 875*time.Millisecond},
		{"lease long", 29 * time.Second, 30*time.Second + timing.LeaseMargin + 300*time.Millisecond + 875*time.Millisecond}, // with the margin for drift
	} {
		got := terms[i]
		if got.Key != want.key || got.best != want.best || got.worst != want.worst || got.usual < got.best || got.usual > got.worst ||
			!strings.Contains(got.Text, "check tokens") {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
}

func TestExplain_PromisesOnlyTheExpiryInForce(t *testing.T) {
	s := tooltest.DefaultTimeouts(tooltest.TwoMethods())
	s.ExpiryMs = 30_000
	for session, stall := range map[int64]string{6_000: "survives: 2.8s", 30_000: "survives: 22.8s", 60_000: "survives: 22.8s"} {
		known := &gulmv1.Node{Name: "fs01", Sessions: []*gulmv1.Session{{Server: true}, {ExpiryMs: session}}}
		list, err := explainAll(s, []*gulmv1.Node{known}, nil)
		var out strings.Builder
		if err := errors.Join(err, printTimeouts(&out, s, list)); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), stall) || strings.Contains(out.String(), "stays in force") != (session != s.GetExpiryMs()) {
			t.Errorf("with a session of %d ms:\n%s", session, &out)
		}
	}
}
