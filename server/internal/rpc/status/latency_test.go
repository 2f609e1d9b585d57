package status

import (
	"testing"
	"testing/synctest"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/replica"
)

// TestSlowness_DoesNotFlap has one character for each second: # is above the limit, or reported.
func TestSlowness_DoesNotFlap(t *testing.T) {
	const (
		latency = ".####.###.#####..#.#......#."
		want    = "..............#########....."
	)
	synctest.Test(t, func(t *testing.T) {
		var s slowness
		got := ""
		for _, c := range latency {
			l := replica.Latency{Disk: time.Second}
			if c == '#' {
				l.Disk++
			}
			got += string(".#"[len(s.waits(map[string]replica.Latency{"lk1": l}, time.Second))])
			time.Sleep(time.Second)
		}
		if got != want {
			t.Errorf("reported\n%s, want\n%s", got, want)
		}
	})
}

func TestAcksShowLatency_OnlyOfOneEstablishedSession(t *testing.T) {
	old := &gulmv1.Session{SinceMs: time.Now().Add(-time.Hour).UnixMilli(), ExpiryMs: 60_000}
	young := &gulmv1.Session{SinceMs: time.Now().UnixMilli(), ExpiryMs: 60_000}
	shows := func(sessions ...*gulmv1.Session) bool { return acksShowLatency(&gulmv1.Node{Sessions: sessions}) }
	if !shows(old, &gulmv1.Session{Server: true}, &gulmv1.Session{Program: &gulmv1.Program{}}) {
		t.Error("a node daemon does not count")
	}
	if shows(young) || shows(old, old) {
		t.Error("a new session counts, or one of two")
	}
}
