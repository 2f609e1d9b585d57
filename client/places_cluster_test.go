//go:build e2e

package client_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// TestPlaces_GivenUp: the place in the queue of a caller that gives up goes to the next one of its node with the same request.
func TestPlaces_GivenUp(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2, n3 := boot(t, c, "n1"), boot(t, c, "n2"), boot(t, c, "n3")
		held := n1.take("r", client.EX, client.EX, 0)
		granted := make(chan string, 4)
		var all sync.WaitGroup
		lock := func(ctx context.Context, who string, u *user, mode client.Mode) {
			all.Go(func() {
				l, err := u.ls.Lock(ctx, "r", mode)
				if err != nil {
					if !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("%s: %v", who, err)
					}
					return
				}
				granted <- who
				time.Sleep(time.Second)
				u.must(l.Unlock())
			})
			time.Sleep(100 * time.Millisecond)
		}
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		lock(short, "gives up", n2, client.EX)
		lock(t.Context(), "other node", n3, client.EX)
		lock(t.Context(), "other mode", n2, client.PR)
		lock(t.Context(), "next", n2, client.EX)
		lock(t.Context(), "last", n2, client.EX)

		time.Sleep(2 * time.Second)
		n1.must(held.Unlock())
		all.Wait()
		close(granted)
		var order []string
		for who := range granted {
			order = append(order, who)
		}
		if want := []string{"next", "other node", "other mode", "last"}; !slices.Equal(order, want) {
			t.Errorf("granted to %q, want %q", order, want)
		}
	})
}

// TestPlaces_ShortTimeouts: callers that give up soon get a busy lock nearly as often as patient ones. They were first in the
// queue when they gave up, so most grants came too late.
func TestPlaces_ShortTimeouts(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := boot(t, c, "n1")
		for _, server := range []string{"lk1", "lk2", "lk3"} {
			c.Net.SetDelay("n1", server, time.Millisecond, 0)
			c.Net.SetDelay(server, "n1", time.Millisecond, 0)
		}
		grants := func(limit time.Duration) (n int) {
			var mu sync.Mutex
			var all sync.WaitGroup
			end := time.Now().Add(time.Second)
			for range 40 {
				all.Go(func() {
					for time.Now().Before(end) {
						ctx, cancel := context.WithTimeout(t.Context(), limit)
						l, err := n1.ls.Lock(ctx, "r", client.EX)
						cancel()
						if err != nil {
							continue
						}
						mu.Lock()
						n++
						mu.Unlock()
						n1.must(l.Unlock())
					}
				})
			}
			all.Wait()
			return n
		}
		patient, short := grants(time.Minute), grants(20*time.Millisecond)
		if short < patient/2 {
			t.Errorf("%d grants with short time-outs, %d with long ones", short, patient)
		}
	})
}
