//go:build e2e

package live

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"lock_gulmd/client/internal/checktest"
	"lock_gulmd/proto/timing"
)

// probeTick is the smallest step of a clock.
const probeTick = time.Nanosecond

var errBroken = errors.New("no free memory")

func newHealth(t *testing.T) *Health {
	t.Helper()
	d, err := timing.ForNode(2*time.Second, 6*time.Second)
	checktest.Err(t, err, nil)
	return NewHealth(slog.New(slog.DiscardHandler), New(d, func(Change) {}), func(error) {})
}

// TestTiming_ProbeBound: the heartbeats stop with the first failure at the end of the bound, and
// not a tick earlier. After a success the bound starts again.
func TestTiming_ProbeBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 2 {
			h := newHealth(t)
			x := probeRunner{Probe: Probe{Name: "work", Bound: 30 * time.Second}, health: h, ctx: t.Context(), cancel: func() {}}
			x.startedAt = time.Now()
			x.fail(errBroken)
			time.Sleep(30*time.Second - probeTick)
			if x.fail(errBroken); h.Failure() != nil {
				t.Error("heartbeats stopped a tick before the bound")
			}
			if troubles := h.Troubles(time.Now()); len(troubles) != 1 || troubles[0].GetStopsInMs() != 0 {
				t.Errorf("troubles: %v", troubles)
			}
			time.Sleep(probeTick)
			x.fail(errBroken)
			checktest.Err(t, h.Failure(), errBroken)
			if h.live.NextBeat() != 0 {
				t.Error("heartbeat in spite of a failed probe")
			}
			x.handleResult(nil)
			if h.Failure() != nil || h.live.NextBeat() == 0 {
				t.Error("no heartbeat after the probe succeeded")
			}
			x.startedAt = time.Now()
			x.fail(errBroken)
			time.Sleep(30*time.Second - probeTick)
			if x.fail(errBroken); h.Failure() != nil {
				t.Error("the bound did not start again")
			}
		}
	})
}

// TestTiming_ProbeDoubt: the heartbeats go on after Doubt, and not a tick earlier, and the bound
// starts again.
func TestTiming_ProbeDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHealth(t)
		x := probeRunner{Probe: Probe{Name: "work", Bound: 30 * time.Second, Doubt: 12 * time.Second}, health: h, ctx: t.Context(), cancel: func() {}}
		x.Expiry = func() time.Duration { return time.Second }
		x.startedAt = time.Now()
		x.fail(errBroken)
		time.Sleep(30 * time.Second)
		x.fail(errBroken)
		time.Sleep(12*time.Second - probeTick)
		x.fail(errBroken)
		checktest.Err(t, h.Failure(), errBroken)
		time.Sleep(probeTick)
		if x.fail(errBroken); h.Failure() != nil {
			t.Error("heartbeats did not go on after Doubt")
		}
		time.Sleep(30*time.Second - probeTick)
		if x.fail(errBroken); h.Failure() != nil {
			t.Error("the bound did not start again after Doubt")
		}
		time.Sleep(probeTick)
		x.fail(errBroken)
		checktest.Err(t, h.Failure(), errBroken)
	})
}

// TestHealth_BoundedTexts: a heartbeat has a few short texts in valid UTF-8, with any names and
// errors of probes.
func TestHealth_BoundedTexts(t *testing.T) {
	h := newHealth(t)
	now := time.Now()
	for i := range 20 {
		h.failing[fmt.Sprint(i, strings.Repeat("é", 100))] = probeFailure{cause: errors.New(strings.Repeat("\xff€", 300)), since: now, stopsAt: now.Add(-time.Second)}
	}
	troubles := h.Troubles(now)
	if len(troubles) != maxTroubles {
		t.Fatalf("%d troubles", len(troubles))
	}
	for _, x := range troubles {
		if len(x.GetProbe()) > maxTroubleName || len(x.GetError()) > maxTroubleText || !utf8.ValidString(x.GetProbe()) ||
			!utf8.ValidString(x.GetError()) || x.GetError() == "" || x.GetStopsInMs() != 0 {
			t.Errorf("troubles: %q, %q, stops in %d ms", x.GetProbe(), x.GetError(), x.GetStopsInMs())
		}
	}
}
