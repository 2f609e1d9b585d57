//go:build e2e

package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

var keepsValues = client.JoinOptions{ValueLen: 8, KeepValues: true, OnResult: func(*client.Lock, error) {}}

func (p pair) wantWritten(value string) {
	p.t.Helper()
	l := p.lock(p.other, client.PR, client.Value)
	wantValue(p.t, l, value)
	if l.Status() != 0 {
		p.t.Errorf("status %v", l.Status())
	}
}

func TestLogout_AfterCallsThatDoNotWait(t *testing.T) {
	calls := map[string]func(*client.Lock) error{
		"Unlock":       func(l *client.Lock) error { return l.Unlock(client.Value) },
		"StartUnlock":  func(l *client.Lock) error { return l.StartUnlock(client.Value) },
		"Weaken":       func(l *client.Lock) error { return l.Weaken(client.NL, nil, client.Value) },
		"StartConvert": func(l *client.Lock) error { return l.StartConvert(context.Background(), client.NL, client.Value) },
	}
	faults := map[string]func(*gulmtest.Cluster){
		"no fault": func(*gulmtest.Cluster) {},
		"reset":    func(c *gulmtest.Cluster) { c.Net.Break("n1", c.Master()) },
		"failover": func(c *gulmtest.Cluster) { c.KillServer(c.Master()) },
	}
	for name, call := range calls {
		for faultName, fault := range faults {
			t.Run(name+", "+faultName, func(t *testing.T) {
				withPair(t, gulmtest.ClusterOptions{HeartbeatRate: 15 * time.Second}, keepsValues, func(t *testing.T, p pair) {
					l := p.lock(p.own, client.EX, client.Persistent)
					l.SetValue([]byte("new"))
					fault(p.c)
					p.must(errors.Join(call(l), p.node.Logout(t.Context())))
					p.wantWritten("new")
				})
			})
		}
	}
}

func TestLogout_WithEndedContextAndLongQueue(t *testing.T) {
	inClusterWith(t, oneServer, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1", func(cfg *client.Config) { cfg.MaxInFlight = 2 }), boot(t, c, "n2")
		var locks []*client.Lock
		for i := range 20 {
			locks = append(locks, n1.take(fmt.Sprint(i), client.EX, client.EX, 0, client.Persistent))
		}
		c.Net.SetDelay("n1", c.Master(), time.Millisecond, 0)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		for _, l := range locks {
			wantIs(t, l.UnlockWait(ended), context.Canceled)
		}
		n1.must(n1.node.Logout(ended))
		for _, l := range locks {
			_, err := n2.ls.TryLock(t.Context(), l.Name(), client.EX)
			n2.must(err)
		}
	})
}

// The unlock that Logout waits for must not start another caller's work, and that caller's lock must not invalidate the value.
func TestLogout_GrantsNothingToWaiters(t *testing.T) {
	withPair(t, oneServer, keepsValues, func(t *testing.T, p pair) {
		l, waited := p.lock(p.own, client.EX), make(chan error, 1)
		go func() { _, err := p.own.Lock(t.Context(), "r", client.EX); waited <- err }()
		wait(t, time.Second)
		p.c.Net.SetDelay("n1", p.c.Master(), time.Millisecond, 0)
		l.SetValue([]byte("new"))
		p.must(errors.Join(l.Unlock(client.Value), p.node.Logout(t.Context())))
		wantIs(t, receive(t, waited), client.ErrClosed)
		p.wantWritten("new")
	})
}
