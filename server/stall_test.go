//go:build e2e

package server_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
)

// stalling returns options with which the next write of a command on the server named in the result takes so long.
func stalling(opt gulmtest.ClusterOptions, stall time.Duration) (gulmtest.ClusterOptions, *atomic.Value) {
	var slow atomic.Value
	opt.OnStore = func(server string, stored bool, _ state.Command) {
		if !stored && slow.CompareAndSwap(server, "") {
			time.Sleep(stall)
		}
	}
	return opt, &slow
}

// checkNoJeopardy fails the test if a node was told that its locks are in jeopardy.
func (w *world) checkNoJeopardy(users ...*user) {
	w.t.Helper()
	for _, u := range users {
		if events := u.received(client.EventJeopardy); len(events) > 0 {
			w.t.Errorf("in jeopardy: %v", events[0].Err)
		}
	}
}

// TestStall_MasterStepsAside: at whichever moment between two heartbeats the master's disk stalls, requests are answered
// by its successor, and no lock is in jeopardy.
func TestStall_MasterStepsAside(t *testing.T) {
	for _, rate := range []time.Duration{time.Second, 2 * time.Second} {
		t.Run(fmt.Sprint("heartbeat_rate ", rate), func(t *testing.T) {
			opt, slow := stalling(gulmtest.ClusterOptions{HeartbeatRate: rate}, 9*time.Second)
			bubble(t, opt, func(t *testing.T, w *world) {
				idle, busy := w.boot("n1"), w.boot("n2")
				idle.take("held", client.EX)
				for i := range 6 {
					time.Sleep(15*time.Second + time.Duration(i)*rate/9)
					old, began := w.Master(), time.Now()
					slow.Store(old)
					busy.take(fmt.Sprint("r", i), client.EX)
					if took := time.Since(began); took > rate/4+150*time.Millisecond || w.Master() == old {
						t.Errorf("a free lock took %v; the master is %s, and was %s", took, w.Master(), old)
					}
				}
				time.Sleep(15 * time.Second)
				w.checkNoJeopardy(idle, busy)
				w.checkNoneExpired()
				w.agree()
			})
		})
	}
}

// TestStall_MasterWithoutSuccessor: new requests wait for the disk, but held locks stay safe.
func TestStall_MasterWithoutSuccessor(t *testing.T) {
	for _, servers := range []int{1, 3} {
		t.Run(fmt.Sprint(servers, " servers"), func(t *testing.T) {
			opt, slow := stalling(gulmtest.ClusterOptions{Servers: servers}, 9*time.Second)
			bubble(t, opt, func(t *testing.T, w *world) {
				idle, busy := w.boot("n1"), w.boot("n2")
				idle.take("held", client.EX)
				master := w.Master()
				if servers > 1 {
					w.KillServer(w.others(master)[0])
				}
				slow.Store(master)
				began := time.Now()
				busy.take("r", client.EX)
				if took := time.Since(began); took < 9*time.Second || took > 10*time.Second || w.Master() != master {
					t.Errorf("a free lock took %v; the master is %s, and was %s", took, w.Master(), master)
				}
				w.checkNoJeopardy(idle, busy)
			})
		})
	}
}

// TestStall_ServerIsNotFenced: a stall below the fatal limit costs no machine, neither the master's nor a standby's.
func TestStall_ServerIsNotFenced(t *testing.T) {
	opt, slow := stalling(gulmtest.ClusterOptions{FenceServers: true}, 9500*time.Millisecond)
	bubble(t, opt, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		for i, server := range []string{w.Master(), w.Master()} { // a standby the second time
			time.Sleep(5 * time.Second)
			slow.Store(server)
			n1.take(fmt.Sprint("r", i), client.EX)
			time.Sleep(15 * time.Second)
		}
		if calls := w.Power.Calls(); len(calls) > 0 {
			t.Errorf("fence calls: %v", calls)
		}
		w.checkNoJeopardy(n1)
		w.agree()
	})
}

// TestStall_AllDisksSlow: requests are slow, but the master stays and held locks are safe.
func TestStall_AllDisksSlow(t *testing.T) {
	var delay atomic.Int64
	var writing sync.Map // by server: a write of several commands is slow once, not once for each
	opt := gulmtest.ClusterOptions{FenceServers: true, OnStore: func(server string, stored bool, _ state.Command) {
		if stored {
			writing.Delete(server)
		} else if _, again := writing.LoadOrStore(server, true); !again {
			time.Sleep(time.Duration(delay.Load()))
		}
	}}
	bubble(t, opt, func(t *testing.T, w *world) {
		idle, busy := w.boot("n1"), w.boot("n2")
		idle.take("held", client.EX)
		master := w.Master()
		term := w.status(master).GetTerm()
		for i, d := range []time.Duration{time.Second, time.Second, 3 * time.Second, 4 * time.Second, 0} {
			delay.Store(int64(d))
			busy.take(fmt.Sprint("r", i), client.EX)
		}
		if now := w.status(master).GetTerm(); now != term {
			t.Errorf("term %d, was %d", now, term)
		}
		w.checkNoJeopardy(idle, busy)
		w.checkNoneExpired()
	})
}
