//go:build e2e

package client_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func withNode(t *testing.T, test func(*testing.T, *client.Node)) {
	synctest.Test(t, func(t *testing.T) {
		c := gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{Servers: 1})
		defer c.Close()
		c.StartAll()
		boots := make(chan *gulmtest.Boot, 1)
		c.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
			boots <- boot
			<-ctx.Done()
		})
		test(t, must[*client.Node](t)((<-boots).Dial(t.Context())))
	})
}

func TestHandles_KeepTheirIdentity(t *testing.T) {
	withNode(t, func(t *testing.T, n *client.Node) {
		space := must[*client.Lockspace](t)(n.Join(t.Context(), "app", client.JoinOptions{}))
		l := must[*client.Lock](t)(space.Lock(t.Context(), "r", client.PR))
		if again, _ := n.Lockspace("app"); again != space || l.Lockspace() != space || space.Node() != n {
			t.Error("a handle has changed")
		}
		if none, err := space.TryLock(t.Context(), "r", client.EX); none != nil || !errors.Is(err, client.ErrTryFailed) {
			t.Errorf("a try that fails returns %v, %v", none, err)
		}
	})
}

func TestBlocking_JoinsUnreadCallbacks(t *testing.T) {
	withNode(t, func(t *testing.T, n *client.Node) {
		space := must[*client.Lockspace](t)(n.Join(t.Context(), "app", client.JoinOptions{}))
		l := must[*client.Lock](t)(space.Lock(t.Context(), "r", client.EX))
		blocking := l.Blocking()
		for _, mode := range []client.Mode{client.CW, client.PR} {
			if _, err := space.TryLock(t.Context(), "r", mode, client.NotifyHolders); !errors.Is(err, client.ErrTryFailed) {
				t.Fatal(err)
			}
		}
		must[*client.Lock](t)(space.Lock(t.Context(), "other", client.EX)) // its reply follows the callbacks
		if wanted := <-blocking; wanted != client.PW || l.Blocking() != blocking {
			t.Errorf("the callback wants %v, or the channel has changed", wanted)
		}
	})
}

func TestEvents_BeginBeforeTheFirstCall(t *testing.T) {
	for _, askedBefore := range []bool{true, false} {
		withNode(t, func(t *testing.T, n *client.Node) {
			var early <-chan client.Event
			if askedBefore {
				early = n.Events()
			}
			if err := n.Logout(t.Context()); err != nil {
				t.Fatal(err)
			}
			var events []client.Event
			for e := range n.Events() {
				events = append(events, e)
			}
			if len(events) == 0 || events[0].Kind != client.EventConnected || events[0].Server == "" {
				t.Errorf("events are %v", events)
			}
			if askedBefore && early != n.Events() {
				t.Error("the channel has changed")
			}
		})
	}
}
