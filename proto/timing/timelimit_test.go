package timing

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for takes, want := range map[time.Duration]string{time.Millisecond: "done", time.Minute: "late"} {
			began := time.Now()
			got := CallWithin(time.Second, "late", func() string { time.Sleep(takes); return "done" })
			if waited := time.Since(began); got != want || waited != min(takes, time.Second) {
				t.Errorf("a call of %v: %q after %v, want %q", takes, got, waited, want)
			}
			time.Sleep(takes) // the bubble fails unless an abandoned call can end
		}
	})
}
