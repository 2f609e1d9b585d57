package names

import (
	"math"
	"testing"
)

func TestEncode(t *testing.T) {
	for _, tt := range []struct {
		timeout int64
		idle    bool
		want    int64
	}{
		{0, false, 0},
		{10_000, false, 20_000},
		{10_000, true, 20_001},
		{1_001, false, 2_002},
		{43_199_999, true, 86_399_997},
		{43_200_000, true, 86_399_997},
		{43_200_000, false, 86_400_000},
	} {
		if got := WatchdogOf(tt.timeout, tt.idle).Encode(); got != tt.want {
			t.Errorf("Encode(%d, %v) = %d, want %d", tt.timeout, tt.idle, got, tt.want)
		}
		if got := DecodeWatchdog(tt.want); got != WatchdogOf(tt.timeout, tt.idle) || got.AsksIdle != tt.idle {
			t.Errorf("Decode(%d) = %+v", tt.want, got)
		}
	}
}

func TestDecodeWatchdog_Meanings(t *testing.T) {
	for number, want := range map[int64]Watchdog{
		0:          {},
		-1:         {ResetMs: -1},
		1:          {ResetMs: 1, AsksIdle: true},
		20_000:     {ResetMs: 20_000},
		20_001:     {ResetMs: 20_001, AsksIdle: true},
		86_399_999: {Void: true},
		86_400_000: {ResetMs: 86_400_000},
	} {
		if got := DecodeWatchdog(number); got != want {
			t.Errorf("Decode(%d) = %+v, want %+v", number, got, want)
		}
	}
}

// The log also has the logins that were rejected, so any number may be stored.
func TestDecodeWatchdog_KeepsEveryNumberAndItsOrder(t *testing.T) {
	for _, from := range []int64{math.MinInt64, -50, WatchdogVoid - 50, math.MaxInt64 - 100} {
		for i := range int64(100) {
			w, next := DecodeWatchdog(from+i), DecodeWatchdog(from+i+1)
			if w.Encode() != from+i || w.Longer(next) != next || next.Longer(w) != next {
				t.Errorf("%d is %+v, encoded as %d, and the next is %+v", from+i, w, w.Encode(), next)
			}
		}
	}
}

func TestWatchdog_EncodeRoundsUp(t *testing.T) {
	for w, want := range map[Watchdog]int64{{ResetMs: 1001}: 1002, {ResetMs: 1000, AsksIdle: true}: 1001} {
		if got := w.Encode(); got != want {
			t.Errorf("%+v is encoded as %d, want %d", w, got, want)
		}
	}
}
