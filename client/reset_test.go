//go:build e2e

package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// These tests aim a connection reset at requests that are being committed. The master applies them right after it has walked the session's
// locks for the new stream, and that takes no simulated time, so they run in real time. reset_release_test.go also compiles this file with
// the client of a release: it must not depend on other test files.

const (
	idleLocks   = 100_000
	racingLocks = 800
	resetRounds = 5
)

// lossyNode is a node whose connection loses replies and breaks on demand.
type lossyNode struct {
	*client.Lockspace
	t *testing.T

	mu    sync.Mutex
	conns []*lossyConn
}

type lossyConn struct {
	net.Conn
	deaf atomic.Bool
}

func (c *lossyConn) Read(b []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(b); err != nil || !c.deaf.Load() {
			return n, err
		}
	}
}

func bootLossy(t *testing.T, c *gulmtest.Cluster, name string) *lossyNode {
	t.Helper()
	n, booted := &lossyNode{t: t}, make(chan *gulmtest.Boot)
	c.Node(name).Boot(func(ctx context.Context, b *gulmtest.Boot) { booted <- b; <-ctx.Done() })
	node, err := (<-booted).Dial(t.Context(), func(cfg *client.Config) {
		dial := cfg.Dialer
		cfg.PauseMin, cfg.PauseMax = time.Millisecond, time.Millisecond
		cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := dial(ctx, addr)
			if err != nil {
				return nil, err
			}
			n.mu.Lock()
			defer n.mu.Unlock()
			n.conns = append(n.conns, &lossyConn{Conn: conn})
			return n.conns[len(n.conns)-1], nil
		}
	})
	if err == nil {
		n.Lockspace, err = node.Join(t.Context(), "s", client.JoinOptions{OnResult: func(*client.Lock, error) {}})
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func (n *lossyNode) want(err, want error) {
	n.t.Helper()
	if !errors.Is(err, want) {
		n.t.Errorf("error is %v, want %v", err, want)
	}
}

func (n *lossyNode) take(prefix string, i int, mode client.Mode, options ...client.Option) *client.Lock {
	l, err := n.Lock(n.t.Context(), fmt.Sprint(prefix, i), mode, options...)
	n.want(err, nil)
	return l
}

// flush returns when all earlier requests are answered.
func (n *lossyNode) flush() { n.want(n.take("flush", 0, client.NL).UnlockWait(n.t.Context()), nil) }

// loseReplies lasts until its result is called, which resets the connection and waits for the resume.
func (n *lossyNode) loseReplies() (reset func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	conns := n.conns
	for _, c := range conns {
		c.deaf.Store(true)
	}
	return func() {
		time.Sleep(2 * time.Millisecond) // some requests are in the log, and most are on their way
		for _, c := range conns {
			_ = c.Close()
		}
		n.flush()
	}
}

func eachRacingLock(f func(i int)) {
	var all sync.WaitGroup
	for i := range racingLocks {
		all.Go(func() { f(i) })
	}
	all.Wait()
}

func TestReset(t *testing.T) {
	proctest.Long(t)
	c := gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{Servers: 1, HeartbeatRate: time.Minute, OnStore: func(_ string, stored bool, _ servertest.StateCommand) {
		if !stored {
			time.Sleep(time.Millisecond)
		}
	}})
	defer c.Close()
	c.StartAll()
	c.AwaitMaster(5 * time.Minute)
	a, b := bootLossy(t, c, "n1"), bootLossy(t, c, "n2")
	eachRacingLock(func(i int) {
		for ; i < idleLocks; i += racingLocks {
			a.take("idle", i, client.PR)
		}
	})
	eachRacingLock(func(i int) { b.take("theirs", i, client.EX) })
	for range resetRounds {
		if n := falseGrants(a, b); n > 0 {
			t.Errorf("%d locks are granted in EX on both nodes", n)
		}
		if n := staleDenials(a, b); n > 0 {
			t.Errorf("%d conversions got the denial of their predecessors", n)
		}
	}
}

// falseGrants reuses the numbers of unlocked locks for resources that b holds.
func falseGrants(a, b *lossyNode) (count int) {
	ctx, locks := a.t.Context(), make([]*client.Lock, racingLocks)
	number := func(i int) client.Option { return client.Internal().Number(machine.FirstOwnNumber + uint64(i)) }
	eachRacingLock(func(i int) { locks[i] = a.take("own", i, client.EX, number(i)) })
	reset := a.loseReplies()
	eachRacingLock(func(i int) { // the callback makes the next stream repeat the grant
		_, err := b.TryLock(ctx, locks[i].Name(), client.EX, client.NotifyHolders)
		b.want(err, client.ErrTryFailed)
	})
	for i := range locks {
		a.want(locks[i].StartUnlock(), nil)
		var err error
		locks[i], err = a.StartLock(ctx, fmt.Sprint("theirs", i), client.EX, number(i))
		a.want(err, nil)
	}
	reset()
	for _, l := range locks {
		if l.Valid() == nil {
			count++
			a.want(l.Unlock(), nil)
		} else {
			a.want(l.Cancel(), nil)
		}
	}
	a.flush()
	return count
}

// staleDenials repeats conversions that have timed out, without a timeout.
func staleDenials(a, b *lossyNode) (count int) {
	ctx, locks, theirs := a.t.Context(), make([]*client.Lock, racingLocks), make([]*client.Lock, racingLocks)
	eachRacingLock(func(i int) {
		locks[i], theirs[i] = a.take("shared", i, client.PR), b.take("shared", i, client.PR)
		a.want(locks[i].Convert(ctx, client.CW, client.WithTimeout(time.Millisecond)), client.ErrTimedOut)
	})
	a.flush()
	reset := a.loseReplies()
	eachRacingLock(func(i int) {
		b.want(theirs[i].TryConvert(ctx, client.EX, client.NotifyHolders), client.ErrTryFailed)
	})
	for _, l := range locks {
		a.want(l.StartConvert(ctx, client.CW), nil)
	}
	reset()
	eachRacingLock(func(i int) { b.want(theirs[i].UnlockWait(ctx), nil) })
	a.flush()
	for _, l := range locks {
		if l.Mode() != client.CW {
			count++
		}
		a.want(l.Unlock(), nil)
	}
	a.flush()
	return count
}
