//go:build e2e

package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
)

// TestCancel_AtTheTimeout cancels blocked conversions around the moment at which the servers deny them.
func TestCancel_AtTheTimeout(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		const count = 400
		n1, n2 := boot(t, c, "n1"), boot(t, c, "n2")
		results := make(chan error, count)
		for _, u := range []*user{n1, n2} {
			ls, err := u.node.Join(t.Context(), "cancel", client.JoinOptions{OnResult: func(_ *client.Lock, err error) { results <- err }})
			u.must(err)
			u.ls = ls
		}
		var locks []*client.Lock
		for i := range count {
			n1.take(fmt.Sprint(i), client.PR, client.PR, 0)
			locks = append(locks, n2.take(fmt.Sprint(i), client.PR, client.PR, 0))
		}
		// Slow replication lets a cancel reach the log before the denial is committed.
		for _, server := range c.Config.Lock.Servers {
			c.Net.SetDelay(c.Master(), server, 20*time.Millisecond, 0)
		}
		for i, l := range locks {
			n2.must(l.StartConvert(t.Context(), client.EX, client.WithTimeout(time.Second)))
			time.AfterFunc(time.Duration(900+i)*time.Millisecond, func() { _ = l.Cancel() }) // it fails after the result
		}

		canceled, denied := 0, 0
		for range count {
			switch err := receive(t, results); {
			case errors.Is(err, gulmerr.ErrCanceled):
				canceled++
			case errors.Is(err, client.ErrTimedOut):
				denied++
			default:
				t.Fatalf("a conversion to EX beside another node's PR has the result %v", err)
			}
		}
		if canceled == 0 || denied == 0 {
			t.Errorf("%d canceled and %d denied, want some of each", canceled, denied)
		}
	})
}

// convertAndRestart leaves a conversion from PR to the next process, and returns the lock of n2 that blocks it.
func (d *restartable) convertAndRestart(mode client.Mode) *client.Lock {
	d.t.Helper()
	rival := boot(d.t, d.c, "n2").take("r", client.PR, client.PR, 0)
	d.must(d.take("r", client.PR, client.PR, 0, client.Internal().Number(firstOwn)).StartConvert(d.t.Context(), mode))
	wait(d.t, time.Second)
	d.restart()
	return rival
}

// TestCancel_RecalledConversion loses the reply to a cancel. On the next stream the servers repeat the newest grant, whose token
// the new process has never seen.
func TestCancel_RecalledConversion(t *testing.T) {
	for name, test := range map[string]struct {
		// held is what the new process knows of the servers' PR.
		held, requested, want client.Mode
		flags                 client.Flag
		result                error
		// answered: the reply to the recall is not lost.
		answered bool
	}{
		"canceled":                     {client.PR, client.PW, client.PR, 0, gulmerr.ErrCanceled, true},
		"canceled, unanswered":         {client.PR, client.PW, client.PR, 0, gulmerr.ErrCanceled, false},
		"demoted":                      {client.NL, client.PW, client.PR, 0, gulmerr.ErrCanceled, true},
		"demoted, unanswered":          {client.NL, client.PW, client.PR, 0, gulmerr.ErrCanceled, false},
		"demoted, with an alternative": {client.NL, client.PW, client.PR, client.OrShared, gulmerr.ErrCanceled, true},
		"granted":                      {client.PR, client.PW, client.PW, 0, nil, true},
		"granted, unanswered":          {client.PR, client.PW, client.PW, 0, nil, false},
		"older release":                {client.PR, client.CW, client.CW, 0, nil, true},
		"older release, unanswered":    {client.PR, client.CW, client.CW, 0, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			withRestartable(t, func(t *testing.T, d *restartable) {
				rival := d.convertAndRestart(test.requested)
				master := d.c.Master()
				if !test.answered {
					d.c.Net.CutOneWay(master, "n1")
				}
				l := client.Internal().Kernel(d.ls).Recall(firstOwn, "r", test.held, client.PW, test.flags)
				wait(t, 100*time.Millisecond)

				d.c.Net.CutOneWay(master, "n1")
				if test.result == nil {
					d.must(rival.UnlockWait(t.Context()))
				}
				d.must(l.Cancel())
				wait(t, 100*time.Millisecond)
				d.c.Net.Break(master, "n1")
				d.c.Net.HealAll()
				for _, server := range d.c.Config.Lock.Servers { // the repeated requests come after the events
					d.c.Net.SetDelay("n1", server, 20*time.Millisecond, 0)
				}

				if err := receive(t, d.results); !errors.Is(err, test.result) || l.Mode() != test.want {
					t.Errorf("result %v in %v, want %v in %v", err, l.Mode(), test.result, test.want)
				}
			})
		})
	}
}

// TestCancel_BeforeRecallIsSent: the servers have the conversion all the same, from the earlier process.
func TestCancel_BeforeRecallIsSent(t *testing.T) {
	withRestartable(t, func(t *testing.T, d *restartable) {
		rival := d.convertAndRestart(client.EX)
		d.must(client.Internal().Kernel(d.ls).Recall(firstOwn, "r", client.PR, client.EX, 0).Cancel())
		wantIs(t, receive(t, d.results), gulmerr.ErrCanceled)

		d.must(rival.Convert(t.Context(), client.NL))
		d.must(rival.TryConvert(t.Context(), client.PR))
		wantIs(t, rival.TryConvert(t.Context(), client.EX), client.ErrTryFailed)
	})
}

// TestCancel_NumberUsedAgain: the grant of an abandoned conversion is not for the next lock with its number.
func TestCancel_NumberUsedAgain(t *testing.T) {
	withRestartable(t, func(t *testing.T, d *restartable) {
		holder := boot(t, d.c, "n2").take("other", client.EX, client.EX, 0)
		rival := d.take("r", client.PR, client.PR, 0)
		l := d.take("r", client.PR, client.PR, 0, client.Internal().Number(firstOwn))
		d.c.Net.SetDelay(d.c.Master(), "n1", time.Millisecond, 0) // the caller gives up before the grant arrives
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, func() {
			if err := rival.Unlock(); err != nil {
				t.Error(err)
			}
			cancel()
		})
		wantIs(t, l.Convert(ctx, client.EX), context.Canceled)
		d.must(l.StartUnlock())
		_, err := d.ls.StartLock(t.Context(), "other", client.EX, client.Internal().Number(firstOwn))
		d.must(err)
		d.must(receive(t, d.results))

		wait(t, time.Second)
		if len(d.results) > 0 {
			t.Fatalf("result %v while n2 holds the lock", <-d.results)
		}
		d.must(holder.Unlock())
		d.must(receive(t, d.results))
	})
}
