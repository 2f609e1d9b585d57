package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The deadline of the caller usually falls into an attempt, which then fails for no other reason.
func TestDial_NamesTheReasonOfTheLastCompleteAttempt(t *testing.T) {
	for hangsFrom, want := range map[time.Duration]string{1800 * time.Millisecond: "bad certificate", 0: "no server answers"} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			_, err := Dial(ctx, Config{
				Cluster: "farm", Node: "n1", Servers: []string{"127.0.0.1:40040"}, BootID: "boot", Probes: []Probe{}, PauseMax: 50 * time.Millisecond,
				Dialer: func(ctx context.Context, _ string) (net.Conn, error) {
					if time.Since(began) < hangsFrom {
						return nil, errors.New("bad certificate")
					}
					<-ctx.Done()
					return nil, ctx.Err()
				},
			})
			if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), want) {
				t.Errorf("want %q: %v", want, err)
			}
		})
	}
}
