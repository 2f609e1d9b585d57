package heartbeat

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestBeats_SilentForwarder: a session has a full expiry time after the server that forwards its stream has fallen silent,
// once until it is heard of.
func TestBeats_SilentForwarder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, expiry = 3 * time.Second, 6 * time.Second
		b := newBeats(time.Hour)
		b.Received("n1", 1, 1)
		b.SetForwarder(1, "lk2")
		silences := map[string]time.Duration{"lk2": 0}
		look := func(silence time.Duration) bool {
			silences["lk2"] = silence
			b.SpareForwarded(func() map[string]time.Duration { return silences }, limit)
			return len(b.late(expiry, 1)) > 0
		}
		for _, step := range []struct {
			after, silence time.Duration
			late           bool
		}{
			{5 * time.Second, time.Second, false},
			{0, limit + 1, false}, // the session counts as heard of now
			{5 * time.Second, 8 * time.Second, false},
			{2 * time.Second, 10 * time.Second, true}, // no second time
			{0, 0, true},
		} {
			time.Sleep(step.after)
			if late := look(step.silence); late != step.late {
				t.Errorf("%+v: late %v", step, late)
			}
		}

		b.Received("n1", 1, 2)
		time.Sleep(5 * time.Second)
		look(limit + 1)
		time.Sleep(5 * time.Second)
		if look(2 * limit) {
			t.Error("no time after the session was heard of again")
		}
	})
}

// A session can log in and attach between the look at the state and Measure.
func TestBeats_SessionYoungerThanTheLookIsKept(t *testing.T) {
	b := newBeats(time.Minute)
	b.Measure(sessionsOf(1), 0)
	for _, session := range []uint64{1, 2, 3} {
		b.SetForwarder(session, "lk2")
	}
	for i, look := range []struct {
		found []uint64
		want  [3]string
	}{
		{nil, [3]string{"", "lk2", "lk2"}},
		{[]uint64{2}, [3]string{"", "lk2", ""}},
	} {
		b.Measure(sessionsOf(look.found...), 0)
		if got := [3]string{b.Forwarder(1), b.Forwarder(2), b.Forwarder(3)}; got != look.want {
			t.Errorf("after look %d the forwarders are %q, want %q", i, got, look.want)
		}
	}
}
