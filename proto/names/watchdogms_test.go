package names

import "testing"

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
		if got := EncodeWatchdog(tt.timeout, tt.idle); got != tt.want {
			t.Errorf("Encode(%d, %v) = %d, want %d", tt.timeout, tt.idle, got, tt.want)
		}
		if got := WatchdogAsksIdle(tt.want); got != tt.idle {
			t.Errorf("AsksIdle(%d) = %v", tt.want, got)
		}
	}
}

func TestVoid(t *testing.T) {
	if WatchdogVoid != 86_399_999 {
		t.Errorf("Void = %d", WatchdogVoid)
	}
	if WatchdogAsksIdle(86_399_999) {
		t.Error("a withdrawal asks for the idle mode")
	}
}
