package client_test

import (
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

// TestCancel_RecalledConversion loses the reply to a cancel. On the next stream the servers repeat the grant of the old mode, whose token
// the new process has never seen.
func TestCancel_RecalledConversion(t *testing.T) {
	for name, test := range map[string]struct {
		requested, want client.Mode
		result          error
	}{
		"canceled":                    {client.PW, client.PR, gulmerr.ErrCanceled},
		"granted":                     {client.PW, client.PW, nil},
		"granted to an older release": {client.CW, client.CW, nil},
	} {
		t.Run(name, func(t *testing.T) {
			withRestartable(t, func(t *testing.T, d *restartable) {
				rival := boot(t, d.c, "n2").take("r", client.PR, client.PR, 0)
				d.must(d.take("r", client.PR, client.PR, 0, client.WithNumber(firstOwn)).StartConvert(t.Context(), test.requested))
				wait(t, time.Second)
				d.restart()
				l := d.ls.Recall(firstOwn, "r", client.PR, client.PW, 0)
				wait(t, time.Second)

				master := d.c.Master()
				d.c.Net.CutOneWay(master, "n1")
				if test.result == nil {
					d.must(rival.UnlockWait(t.Context()))
				}
				d.must(l.Cancel())
				wait(t, 100*time.Millisecond)
				d.c.Net.Break(master, "n1")
				d.c.Net.HealAll()
				for _, server := range d.c.Config.Lock.Servers { // the repeated cancel comes after the events
					d.c.Net.SetDelay("n1", server, 20*time.Millisecond, 0)
				}

				if err := receive(t, d.results); !errors.Is(err, test.result) || l.Mode() != test.want {
					t.Errorf("result %v in %v, want %v in %v", err, l.Mode(), test.result, test.want)
				}
			})
		})
	}
}
