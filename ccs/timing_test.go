package ccs

import (
	"iter"
	"slices"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/timing"
)

// permitted yields every permitted pair of heartbeat_rate and allowed_misses, in steps
// of a millisecond: that is the unit in which nodes are told of them. Each rate comes
// also with the most that the unit cuts off. The default tier takes every tenth rate.
func permitted() iter.Seq[LockGulm] {
	setting := func(key string) lockSetting {
		return lockSettings[slices.IndexFunc(lockSettings, func(s lockSetting) bool { return s.key == key })]
	}
	rates, misses := setting("heartbeat_rate"), setting("allowed_misses")
	return func(yield func(LockGulm) bool) {
		for rate := toDuration(rates.low); rate <= toDuration(rates.high); rate += proctest.Size(10*time.Millisecond, time.Millisecond) {
			for n := int(misses.low); n <= int(misses.high); n++ {
				g := LockGulm{HeartbeatRate: rate, AllowedMisses: n}
				if g.Expiry() > maxExpiry {
					break
				}
				finer := LockGulm{HeartbeatRate: rate + time.Millisecond - 1, AllowedMisses: n}
				if g.Expiry() >= minExpiry && !yield(g) || finer.Expiry() >= minExpiry && finer.Expiry() <= maxExpiry && !yield(finer) {
					return
				}
			}
		}
	}
}

// nodeOf returns the deadlines of a node that was told the settings, and the expiry time
// as it was told.
func nodeOf(t *testing.T, g LockGulm) (timing.NodeDeadlines, time.Duration) {
	told := g.Expiry().Truncate(time.Millisecond)
	d, err := timing.ForNode(g.HeartbeatRate.Truncate(time.Millisecond), told)
	if err != nil {
		t.Fatalf("heartbeat_rate %v, allowed_misses %d: %v", g.HeartbeatRate, g.AllowedMisses, err)
	}
	return d, told
}

// TestTiming_LocksAreLostBeforeTheExpiry: for all permitted settings a node is told
// "in jeopardy", then "lost", before the master can expire it or end its leases. All
// times count from when the node sent the newest heartbeat that was acknowledged; the
// master counts from when it arrived, or from its takeover, which are both later.
func TestTiming_LocksAreLostBeforeTheExpiry(t *testing.T) {
	checked := 0
	for g := range permitted() {
		checked++
		d, told := nodeOf(t, g)
		expiry := g.Expiry()
		allowed := timing.AllowedSilence(expiry, told)

		// Another session may have been silent for a while when this heartbeat was
		// acknowledged, and it expires the node as well.
		earliest := min(allowed, allowed-timing.SiblingSilence(expiry), timing.LeaseEnd(told, expiry))

		triesLeft := d.Beat > 0 && d.Beat < d.Unanswered && d.Attach <= d.Unanswered && d.Unanswered <= d.Jeopardy
		inOrder := d.Jeopardy < d.Lost && d.Lost < earliest
		if !triesLeft || !inOrder {
			t.Fatalf("heartbeat_rate %v, allowed_misses %d: %+v, expired after %v", g.HeartbeatRate, g.AllowedMisses, d, earliest)
		}
	}
	if checked < proctest.Size(100_000, 1_000_000) {
		t.Errorf("only %d settings were checked", checked)
	}
}

// TestTiming_RetriesFitTheGracePeriod: a node that begins its longest attempt in vain just when a new master takes over
// reaches that master in time.
func TestTiming_RetriesFitTheGracePeriod(t *testing.T) {
	for g := range permitted() {
		d, told := nodeOf(t, g)
		r := timing.ForRetry(told)
		inOrder := 0 < r.PauseMin && r.PauseMin <= r.PauseMax && 0 < r.Hold && r.Hold < r.Locate && 0 < r.Answer
		bounded := max(r.Answer, r.Locate, r.Call, d.Attach, d.Unanswered, d.Jeopardy) < r.Longest
		// A forwarding standby reconnects after a pause of up to one and a half times PauseMax, and the node returns after one more.
		bounded = bounded && (g.Expiry() < lowExpiry || r.Connect+3*r.PauseMax/2+r.PauseMax <= timing.LostSilence(told))
		roundTrip := min(told/6, 5*time.Second)
		bounded = bounded && 3*roundTrip < r.Connect && 4*roundTrip+r.Hold < r.Slow
		if !inOrder || !bounded || r.Longest+r.PauseMax+r.Locate > timing.LostSilence(g.Expiry()) {
			t.Fatalf("heartbeat_rate %v, allowed_misses %d: %+v, %+v", g.HeartbeatRate, g.AllowedMisses, r, d)
		}
	}
}

// TestTiming_MasterStepsAsideBeforeJeopardy: the master's disk stalls just before it would acknowledge a heartbeat. Shorter
// expiry times leave no room for an election, and get a warning.
func TestTiming_MasterStepsAsideBeforeJeopardy(t *testing.T) {
	for g := range permitted() {
		d, _ := nodeOf(t, g)
		aside := timing.StepAside(g.Expiry())
		if g.Expiry() >= lowExpiry && d.Beat+d.BeatShift+timing.AckPause(g.HeartbeatRate)+2*aside > d.Jeopardy {
			t.Fatalf("heartbeat_rate %v, allowed_misses %d: steps aside after %v, %+v", g.HeartbeatRate, g.AllowedMisses, aside, d)
		}
	}
}

// TestTiming_ChangedSettings: a node that logged in under other settings than the
// master has now is told as early as well.
func TestTiming_ChangedSettings(t *testing.T) {
	var some []LockGulm
	n := 0
	for g := range permitted() {
		if n++; n%proctest.Size(2003, 20_011) == 1 || g.Expiry() == minExpiry || g.Expiry() == maxExpiry && g.HeartbeatRate%time.Second == 0 {
			some = append(some, g)
		}
	}
	for _, old := range some {
		d, told := nodeOf(t, old)
		for _, now := range some {
			allowed := timing.AllowedSilence(now.Expiry(), told)
			if earliest := allowed - timing.SiblingSilence(now.Expiry()); d.Lost >= earliest {
				t.Fatalf("told an expiry of %v, now it is %v: lost after %v, expired after %v", told, now.Expiry(), d.Lost, earliest)
			}
		}
	}
}

// TestTiming_LiveNodesAreNotMissing: a node that sends its heartbeats is neither missing
// nor late, and nodes that fail together are missing when the first is expired.
func TestTiming_LiveNodesAreNotMissing(t *testing.T) {
	for g := range permitted() {
		d, _ := nodeOf(t, g)
		expiry := g.Expiry()
		missing := timing.MissingSilence(expiry)
		if 2*d.Beat > missing || missing >= expiry-d.Beat {
			t.Fatalf("heartbeat_rate %v, allowed_misses %d: a heartbeat every %v, missing after %v", g.HeartbeatRate, g.AllowedMisses, d.Beat, missing)
		}
		if stall := timing.StallLimit(g.HeartbeatRate); expiry >= 500*time.Millisecond && stall+d.Beat >= expiry {
			t.Fatalf("heartbeat_rate %v, allowed_misses %d: late after a stall of the master of %v", g.HeartbeatRate, g.AllowedMisses, stall)
		}
	}
}
