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

const firstOwn uint64 = machine.FirstOwnNumber

// restartable is the node daemon of n1 in a cluster of real servers.
type restartable struct {
	user
	c       *gulmtest.Cluster
	dir     string
	began   time.Time
	results chan error
	blocked chan client.Mode

	mu sync.Mutex
	// converted has the locks for which a server has stored a conversion.
	converted map[uint64]bool
}

func withRestartable(t *testing.T, test func(t *testing.T, d *restartable)) {
	t.Helper()
	d := &restartable{dir: t.TempDir(), converted: map[uint64]bool{}}
	inClusterWith(t, gulmtest.ClusterOptions{OnStore: d.onStore}, func(t *testing.T, c *gulmtest.Cluster) {
		d.c, d.began = c, time.Now()
		d.user = *boot(t, c, "n1", d.configure)
		d.restart()
		test(t, d)
	})
}

func (d *restartable) onStore(_ string, _ bool, command servertest.StateCommand) {
	batch, ok := command.(*servertest.StateBatch)
	if !ok {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, g := range batch.Groups {
		for i := range g.Requests {
			if r := &g.Requests[i]; r.Op == servertest.StateOpConvert {
				d.converted[uint64(r.Lock)] = true
			}
		}
	}
}

func (d *restartable) configure(cfg *client.Config) {
	client.Internal().Daemon(cfg).RunDir, cfg.SinceBoot = d.dir, func() time.Duration { return time.Since(d.began) + time.Minute }
}

// restart replaces the process.
func (d *restartable) restart() {
	d.t.Helper()
	d.must(d.node.Close())
	var err error
	d.node, err = d.boot.Dial(d.t.Context(), d.configure)
	d.must(err)
	d.join()
}

func (d *restartable) join() {
	d.t.Helper()
	results, blocked := make(chan error, 1<<16), make(chan client.Mode, 8)
	ls, err := d.node.Join(d.t.Context(), "gfs01", client.JoinOptions{
		OnResult:   func(_ *client.Lock, err error) { results <- err },
		OnBlocking: func(_ *client.Lock, wanted client.Mode) { blocked <- wanted },
	})
	d.must(err)
	d.ls, d.results, d.blocked = ls, results, blocked
}

// holdAndRestart leaves a lock in PR on "r" to the next process, and returns its token.
func (d *restartable) holdAndRestart() uint64 {
	d.t.Helper()
	token := d.take("r", client.PR, client.PR, 0, client.Internal().Number(firstOwn)).Token()
	d.restart()
	return token
}

// recall recalls the lock of holdAndRestart, and checks the result and whether the servers were asked.
func (d *restartable) recall(want error, asks bool) *client.Lock {
	d.t.Helper()
	l := client.Internal().Kernel(d.ls).Recall(firstOwn, "r", client.PR, client.PR, 0)
	d.wantResult(want, asks)
	return l
}

func (d *restartable) wantResult(want error, asks bool) {
	d.t.Helper()
	wantIs(d.t, receive(d.t, d.results), want)
	wait(d.t, time.Second)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.converted[firstOwn] != asks {
		d.t.Errorf("the log has a conversion: %v, want %v", !asks, asks)
	}
}

func receive[T any](t *testing.T, from <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(5 * time.Minute):
		t.Fatal("no callback")
	}
	return value
}

// givesWay checks that the lock learns of a waiting request for EX, and lets it pass.
func (d *restartable) givesWay(l *client.Lock, waiter <-chan error) {
	d.t.Helper()
	if wanted := receive(d.t, d.blocked); wanted != client.EX || len(waiter) > 0 {
		d.t.Fatalf("blocking callback for %v, %d results of the waiter", wanted, len(waiter))
	}
	d.must(l.Unlock())
	d.must(receive(d.t, waiter))
}

func TestRecall_SettledLockNeedsNoRequest(t *testing.T) {
	withRestartable(t, func(t *testing.T, d *restartable) {
		token := d.holdAndRestart()
		l := d.recall(nil, false)
		if l.Token() != token || l.Mode() != client.PR || l.Valid() != nil {
			t.Errorf("token %d, want %d; mode %v; %v", l.Token(), token, l.Mode(), l.Valid())
		}
		d.givesWay(l, boot(t, d.c, "n2").asks("r", client.EX))
	})
}

func TestRecall_AsksUnlessAllMatches(t *testing.T) {
	for name, x := range map[string]struct {
		name         string
		held, wanted client.Mode
		flags        client.Flag
	}{
		"another name":  {"s", client.PR, client.PR, 0},
		"another mode":  {"r", client.CR, client.CR, 0},
		"a weaker mode": {"r", client.PR, client.NL, 0},
		"granted since": {"r", client.NL, client.PR, 0},
		"a flag":        {"r", client.PR, client.PR, client.NoVictim},
	} {
		t.Run(name, func(t *testing.T) {
			withRestartable(t, func(_ *testing.T, d *restartable) {
				d.holdAndRestart()
				client.Internal().Kernel(d.ls).Recall(firstOwn, x.name, x.held, x.wanted, x.flags)
				d.wantResult(nil, true)
			})
		})
	}
}

func TestRecall_AsksAfterAChange(t *testing.T) {
	for name, x := range map[string]struct {
		change func(d *restartable)
		result error
	}{
		"Release":           {func(d *restartable) { client.Internal().Kernel(d.ls).Release(firstOwn) }, client.ErrNotHeld},
		"LeaveForce":        {func(d *restartable) { d.must(d.ls.LeaveForce(d.t.Context())); d.join() }, client.ErrNotHeld},
		"Recalled":          {func(d *restartable) { client.Internal().Kernel(d.ls).Recalled() }, nil},
		"an earlier Recall": {func(d *restartable) { d.recall(nil, false) }, nil},
		"lost entries": {func(d *restartable) {
			other := boot(d.t, d.c, "n2")
			d.c.LoseEntries(func() { other.take("other", client.EX, client.EX, 0) })
			d.take("later", client.EX, client.EX, 0)
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			withRestartable(t, func(t *testing.T, d *restartable) {
				if x.result != nil {
					boot(t, d.c, "n2") // keeps the lockspace and its number
				}
				d.holdAndRestart()
				x.change(d)
				d.recall(x.result, true)
			})
		})
	}
}

// TestRecall_KeepsBlockingCallback: another node requests the lock at each moment of the restart.
func TestRecall_KeepsBlockingCallback(t *testing.T) {
	t.Run("before the list", func(t *testing.T) {
		withRestartable(t, func(t *testing.T, d *restartable) {
			d.holdAndRestart()
			waiter := boot(t, d.c, "n2").asks("r", client.EX)
			d.restart()
			d.givesWay(d.recall(nil, true), waiter)
		})
	})
	t.Run("between the list and Recall", func(t *testing.T) {
		withRestartable(t, func(t *testing.T, d *restartable) {
			d.holdAndRestart()
			waiter := boot(t, d.c, "n2").asks("r", client.EX)
			d.givesWay(d.recall(nil, true), waiter)
		})
	})
	for name, recallsFirst := range map[string]bool{"before the next stream": true, "after the next stream": false} {
		t.Run("without a stream, Recall "+name, func(t *testing.T) {
			withRestartable(t, func(t *testing.T, d *restartable) {
				d.holdAndRestart()
				other := boot(t, d.c, "n2")
				d.c.Net.Partition([]string{"n1"}, d.c.Config.Lock.Servers, gulmtest.Reset)
				waiter := other.asks("r", client.EX)
				var l *client.Lock
				if recallsFirst {
					l = d.recall(nil, false)
				}
				d.c.KillServer(d.c.Master())
				d.c.Net.HealAll()
				if !recallsFirst {
					d.take("later", client.EX, client.EX, 0)
					l = d.recall(nil, true)
				}
				d.givesWay(l, waiter)
			})
		})
	}
}

func TestRecall_ListOutlivesFailover(t *testing.T) {
	withRestartable(t, func(_ *testing.T, d *restartable) {
		d.holdAndRestart()
		d.c.KillServer(d.c.Master())
		d.take("later", client.EX, client.EX, 0)
		d.recall(nil, false)
	})
}

// TestRecall_LateRequestOfEarlierProcess: an unlock that is still on the network during the restart has no effect.
func TestRecall_LateRequestOfEarlierProcess(t *testing.T) {
	withRestartable(t, func(t *testing.T, d *restartable) {
		other, master := boot(t, d.c, "n2"), d.c.Master()
		l := d.take("r", client.PR, client.PR, 0, client.Internal().Number(firstOwn))
		d.c.Net.SetDelay("n1", master, 500*time.Millisecond, 0)
		d.must(l.Unlock())
		wait(t, 10*time.Millisecond)
		d.c.Net.SetDelay("n1", master, 0, 0)
		d.restart()
		l = d.recall(nil, false)
		d.givesWay(l, other.asks("r", client.EX))
	})
}

// TestRecall_ListOfManyMessages also has a stream that breaks in the middle of the list.
func TestRecall_ListOfManyMessages(t *testing.T) {
	locks := uint64(proctest.Size(10_000, 60_000))
	name := func(i uint64) string { return fmt.Sprintf("%255d", i) }
	withRestartable(t, func(t *testing.T, d *restartable) {
		for i := range locks {
			_, err := d.ls.StartLock(t.Context(), name(i), client.PR, client.Internal().Number(firstOwn+i))
			d.must(err)
		}
		for range locks {
			d.must(<-d.results)
		}
		cut := &cutAfter{bytes: 3 << 19}
		d.must(d.node.Close())
		var err error
		d.node, err = d.boot.Dial(t.Context(), d.configure, cut.configure)
		d.must(err)
		d.join()
		for i := range locks {
			client.Internal().Kernel(d.ls).Recall(firstOwn+i, name(i), client.PR, client.PR, 0)
			d.must(<-d.results)
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		if len(d.converted) > 0 || !cut.done.Load() {
			t.Errorf("%d conversions; the stream was cut: %v", len(d.converted), cut.done.Load())
		}
	})
}

// cutAfter closes the first connection that has delivered a number of bytes.
type cutAfter struct {
	bytes int
	done  atomic.Bool
}

func (c *cutAfter) configure(cfg *client.Config) {
	dial := cfg.Dialer
	cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return &cutConn{Conn: conn, cut: c}, nil
	}
}

type cutConn struct {
	net.Conn
	cut  *cutAfter
	read int
}

func (c *cutConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.read += n; c.read > c.cut.bytes && !c.cut.done.Swap(true) {
		return 0, errors.Join(net.ErrClosed, c.Close())
	}
	return n, err
}

// The servers send a blocking callback once for each grant, and the earlier process has taken it.
func TestRecall_KeepsBlockingCallbackIfItsConversionFails(t *testing.T) {
	for name, x := range map[string]struct {
		rivalConverts bool
		want          error
	}{
		"deadlock": {true, client.ErrDeadlock},
		"canceled": {false, client.ErrCanceled},
	} {
		t.Run(name, func(t *testing.T) {
			withRestartable(t, func(t *testing.T, d *restartable) {
				d.take("r", client.CW, client.CW, 0, client.Internal().Number(firstOwn))
				rival := boot(t, d.c, "n2").take("r", client.CW, client.CW, 0)
				var waiter <-chan error
				if x.rivalConverts {
					converted := make(chan error, 1)
					go func() { converted <- rival.Convert(t.Context(), client.EX) }()
					waiter = converted
				} else {
					waiter = boot(t, d.c, "n3").asks("r", client.EX)
				}
				receive(t, d.blocked)

				d.restart()
				l := client.Internal().Kernel(d.ls).Recall(firstOwn, "r", client.CW, client.EX, 0)
				if !x.rivalConverts {
					wait(t, time.Second)
					d.must(l.Cancel())
					wait(t, time.Second)
					d.must(rival.Unlock())
				}
				d.wantResult(x.want, true)
				if l.Mode() != client.CW || l.Valid() != nil {
					t.Errorf("mode %v, want CW; %v", l.Mode(), l.Valid())
				}
				d.givesWay(l, waiter)
			})
		})
	}
}

// With NoVictim, only the callback tells the holder that its conversion is in a deadlock.
func TestRecall_KeepsBlockingCallbackWhileItsConversionWaits(t *testing.T) {
	withRestartable(t, func(t *testing.T, d *restartable) {
		own := d.take("r", client.PR, client.PR, 0, client.Internal().Number(firstOwn))
		rival := boot(t, d.c, "n2").take("r", client.PR, client.PR, 0)
		waiter := make(chan error, 1)
		go func() { waiter <- rival.Convert(t.Context(), client.EX, client.NoVictim) }()
		receive(t, d.blocked)
		go func() { _ = own.Convert(t.Context(), client.EX, client.NoVictim) }() // the restart ends it
		wait(t, time.Second)

		d.restart()
		client.Internal().Kernel(d.ls).Recall(firstOwn, "r", client.PR, client.EX, client.NoVictim)
		l := client.Internal().Kernel(d.ls).Recall(firstOwn, "r", client.PR, client.EX, client.NoVictim) // the first one must leave the callback to it
		wantIs(t, receive(t, d.results), client.ErrCanceled)
		if wanted := receive(t, d.blocked); wanted != client.EX || len(d.results) > 0 {
			t.Fatalf("blocking callback for %v, after %d results", wanted, len(d.results))
		}
		d.must(l.Cancel())
		wantIs(t, receive(t, d.results), client.ErrCanceled)
		d.must(l.Unlock())
		d.must(receive(t, waiter))
	})
}

func TestRecall_GrantEndsAnEarlierBlockingCallback(t *testing.T) {
	withRestartable(t, func(t *testing.T, d *restartable) {
		d.holdAndRestart()
		waiter := boot(t, d.c, "n2").asks("r", client.EX)
		client.Internal().Kernel(d.ls).Recall(firstOwn, "r", client.PR, client.NL, 0)
		d.wantResult(nil, true)
		d.must(receive(t, waiter))
		if len(d.blocked) > 0 {
			t.Error("a lock in NL has got a blocking callback")
		}
	})
}
