package expiry

import (
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/heartbeat"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// TestTiming_Missing: a node counts as missing for the breaker when it was silent
// for more than half of what it is allowed.
func TestTiming_Missing(t *testing.T) {
	n := member.Node{Name: "n1", Incarnation: 1, State: member.LoggedIn}
	tm := &Expiry{Tenure: &tenure.Tenure{Settings: tenure.Settings{Expiry: rigtest.Expiry}}}
	half := timing.MissingSilence(rigtest.Expiry)
	for silent, missing := range map[time.Duration]bool{half: false, half + instant: true} {
		l := &look{
			sessions: []heartbeat.Watched{{Session: &member.Session{Number: 1, Node: "n1"}, Silent: silent}},
			census:   census{missing: map[string]bool{}, known: map[string]bool{}},
		}
		tm.addNode(l, &n)
		if l.missing["n1"] != missing || !l.known["n1"] {
			t.Errorf("silent for %v: missing is %v", silent, l.missing["n1"])
		}
	}
}

// TestTiming_Window: a vanished node counts for the whole window from when this master
// learned of it, to the tick. While fencing is paused because of that it counts until it
// is back.
func TestTiming_Window(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const window = 30 * time.Second
		cluster := &ccs.Config{Lock: ccs.LockGulm{BreakerPercent: 100, BreakerWindow: window}}
		tm := &Expiry{Tenure: &tenure.Tenure{Reader: tenure.Reader{Source: configured{cluster: cluster}}}}
		l := member.NodeID{Node: "n1", Incarnation: 1}
		count := func(b state.Breaker, back ...member.NodeID) *census {
			c := &census{
				missing: map[string]bool{}, known: map[string]bool{}, back: map[member.NodeID]bool{},
				vanished: []member.NodeID{l}, breaker: b,
			}
			for _, l := range back {
				c.back[l] = true
			}
			tm.countMissing(c)
			return c
		}
		count(state.Breaker{})
		time.Sleep(window)
		if c := count(state.Breaker{}); !c.missing["n1"] || len(c.over) != 0 {
			t.Errorf("at the end of the window: %+v", c)
		}
		time.Sleep(instant)
		for what, c := range map[string]*census{
			"no pause": count(state.Breaker{}), "paused by hand": count(state.Breaker{Paused: true, Operator: "alice"}),
			"overruled": count(state.Breaker{Overridden: true, Operator: "alice"}),
		} {
			if c.missing["n1"] || len(c.over) != 1 {
				t.Errorf("a tick later, %s: %+v", what, c)
			}
		}
		if c := count(state.Breaker{Paused: true}); !c.missing["n1"] || len(c.over) != 0 {
			t.Errorf("a tick later, paused: %+v", c)
		}
		if c := count(state.Breaker{Paused: true}, l); c.missing["n1"] || len(c.over) != 1 {
			t.Errorf("a tick later, paused, and the node is back: %+v", c)
		}
		tm = &Expiry{Tenure: tm.Tenure} // another master
		if c := count(state.Breaker{}); !c.missing["n1"] || len(c.over) != 0 {
			t.Errorf("a new master: %+v", c)
		}
	})
}

// TestBreaker_trips: one or two missing nodes never trip the breaker; more do by number
// or by share, the latter only if three of them are not fenced yet.
func TestBreaker_trips(t *testing.T) {
	def := Breaker{Nodes: 10, Percent: 50, Window: 30 * time.Second}
	for _, c := range []struct {
		b                     Breaker
		missing, unfenced, of int
		want                  bool
	}{
		{def, 1, 1, 1, false},
		{def, 2, 2, 2, false},
		{def, 3, 3, 3, true},
		{def, 3, 3, 5, true},
		{def, 3, 3, 6, false},
		{def, 4, 4, 6, true},
		{def, 10, 10, 100, false},
		{def, 11, 11, 100, true},
		{Breaker{Percent: 50}, 50, 50, 100, false},
		{Breaker{Percent: 50}, 51, 51, 100, true},
		{Breaker{Nodes: 3, Percent: 100}, 4, 4, 4, true},
		{Breaker{Percent: 100}, 100, 100, 100, false},
		{Breaker{}, 100, 100, 100, false},
		{def, 3, 2, 3, false},
		{def, 90, 2, 90, true},
		{def, 6, 3, 9, true},
		{Breaker{Nodes: 2, Percent: 100}, 3, 1, 9, true},
	} {
		if got := c.b.trips(c.missing, c.unfenced, c.of); got != c.want {
			t.Errorf("%+v: %d of %d, %d not fenced: %v", c.b, c.missing, c.of, c.unfenced, got)
		}
	}
}

// instant is one tick, the smallest step of the clock, for tests of exact deadlines.
const instant = time.Nanosecond

// configured is a source that has only a configuration.
type configured struct {
	tenure.Source
	cluster *ccs.Config
}

func (c configured) Cluster() *ccs.Config { return c.cluster }
