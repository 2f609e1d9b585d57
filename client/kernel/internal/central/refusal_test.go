//go:build e2e

package central

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// fillTable takes locks until one is not granted, and returns that one and those before.
func fillTable(k *kernel, prefix string) (held []*lkb, waiting *lkb) {
	for i := 0; ; i++ {
		l := k.lock(fmt.Sprint(prefix, i), client.EX, 0)
		select {
		case <-l.results:
			held = append(held, l)
		case <-time.After(5 * time.Second):
			return held, l
		}
	}
}

// changeMembers lets the kernel recover with these members.
func changeMembers(k *kernel, generation uint32, slots map[int]int) {
	k.space.Stop()
	k.stop()
	k.space.Prepare(generation, slots)
	k.start()
}

// TestRefusal_IsReportedUntilThereIsRoom: a request at the limit waits, calls for relief, and is granted after it.
func TestRefusal_IsReportedUntilThereIsRoom(t *testing.T) {
	runWith(t, "max_locks = 400", func(t *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		var calls atomic.Int32
		a.space.mu.Lock()
		a.space.master.cfg.OnLimit = func() { calls.Add(1) }
		a.space.mu.Unlock()
		held, waiting := fillTable(a, "inode")
		u := a.space.master.Usage()[0]
		if r := u.Refused; u.Name != "fs" || u.Locks != len(held)+1 || r.Resource != waiting.name || !errors.Is(r.Err, client.ErrLimit) ||
			time.Since(r.Since) < 4*time.Second || calls.Load() == 0 {
			t.Errorf("with %d locks: %+v, %d calls of OnLimit", len(held), u, calls.Load())
		}
		held[0].unlock(0)
		if r := waiting.result(); r != granted {
			t.Errorf("after an unlock: %d", r)
		}
		time.Sleep(refusalShown)
		if u := a.space.master.Usage()[0]; u.Refused.Err != nil || u.Unlocks != 1 {
			t.Errorf("after the grant: %+v", u)
		}
	})
}

// TestRefusal_SparesRecovery: the requests that follow the loss of a member pass a full table, and those that follow a mount elsewhere do not.
func TestRefusal_SparesRecovery(t *testing.T) {
	runWith(t, "max_locks = 400", func(t *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		_, waiting := fillTable(a, "inode")
		changeMembers(a, 2, map[int]int{1: 191, 2: 1, 3: 2, 4: 3})
		if time.Sleep(5 * time.Second); len(waiting.results) > 0 {
			t.Error("a new member lets a request pass the limit")
		}
		changeMembers(a, 3, map[int]int{1: 191, 2: 1, 4: 3})
		began := time.Now()
		for i := range 20 {
			if r := a.lock(fmt.Sprint("journal", i), client.EX, 0).result(); r != granted {
				t.Errorf("lock %d of the replay: %d", i, r)
				return
			}
		}
		if took := time.Since(began); took > 5*repeatPause {
			t.Errorf("the replay has waited for %v", took)
		}
		if r := waiting.result(); r != granted {
			t.Errorf("request from before the failure: %d", r)
		}
		time.Sleep(replayTime)
		if more, _ := fillTable(a, "more"); len(more) > recoveryLocks+4*replayLocks {
			t.Errorf("%d locks have passed the limit", len(more))
		}
	})
}

// TestRefusal_SparesReplayBehindUsers: any number of other requests may come between the recovery and those of the replay.
func TestRefusal_SparesReplayBehindUsers(t *testing.T) {
	runWith(t, "max_locks = 31", func(t *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		changeMembers(a, 2, map[int]int{1: 191, 2: 1, 3: 2, 4: 3})
		fillTable(a, "inode")
		changeMembers(a, 3, map[int]int{1: 191, 2: 1, 4: 3})
		for i := range 2 * recoveryLocks {
			a.lock(fmt.Sprint("user", i), client.PR, 0)
		}
		first := a.lock("first journal", client.EX, flagNoQueue)
		time.Sleep(time.Minute)
		late := a.lock("late journal", client.EX, flagNoQueue)
		if time.Sleep(5 * time.Second); len(first.results) == 0 || len(late.results) == 0 {
			t.Errorf("results: %d for the first replay, %d for a late one", len(first.results), len(late.results))
		}
	})
}

// TestRefusal_SparesReplayWithoutRecovery: GFS2 replays the journal of a node that has withdrawn while that is still a member. A scan gains
// nothing from that.
func TestRefusal_SparesReplayWithoutRecovery(t *testing.T) {
	runWith(t, "max_locks = 31", func(t *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		fillTable(a, "inode")
		check := func(what string, l *lkb, want bool) *lkb {
			t.Helper()
			if time.Sleep(5 * time.Second); len(l.results) > 0 != want {
				t.Errorf("%s passes the limit: %v", what, !want)
			} else if want {
				l.want(granted, l.mode())
			}
			return l
		}
		glock := func(kind, number int, mode client.Mode) *lkb {
			return a.lock(fmt.Sprintf("%8x%16x", kind, number), mode, flagNoQueue)
		}
		journal := check("the journal's lock", glock(9, 1, client.EX), true)
		check("the journal's inode", glock(2, 100, client.PR), true)
		if check("a file that is opened", glock(5, 200, client.PR), false); t.Failed() {
			return
		}
		journal.convert(client.NL, 0)
		journal.result()
		time.Sleep(replayTime)
		check("an inode after the replay", glock(2, 300, client.PR), false)
		journal.convert(client.EX, flagNoQueue)
		check("the cached lock of the journal", journal, true)
		check("the journal's inode in the second replay", glock(2, 400, client.PR), true)
	})
}
