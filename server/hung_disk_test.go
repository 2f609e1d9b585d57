//go:build e2e

package server_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
)

// longestStall is just below the time after which a lock server gives up its disk.
const longestStall = 99 * time.Second

// stallDisks lets each server's next write take the given time. It returns the request that causes these writes.
func (w *world) stallDisks(u *user, resource string, stalls map[string]time.Duration) *waiter {
	for server, stall := range stalls {
		w.SetSyncTime(server, stall)
	}
	x := u.startLock(resource, client.EX)
	time.Sleep(100 * time.Millisecond)
	for server := range stalls {
		w.SetSyncTime(server, 0)
	}
	return x
}

func withRoundTripProbe(c *client.Config) { c.Probes = []client.Probe{client.RoundTripProbe()} }

func TestHungDisk_AllOfThemOnlyDelayRequests(t *testing.T) {
	for _, servers := range []int{1, 3, 5} {
		t.Run(fmt.Sprint(servers, " servers"), func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Servers: servers, FenceServers: true}, func(t *testing.T, w *world) {
				idle, busy := w.boot("n1", withRoundTripProbe), w.boot("n2", withRoundTripProbe)
				idle.take("held", client.EX)
				time.Sleep(29 * time.Second) // the probes fail for as long as possible
				stalls := map[string]time.Duration{}
				for _, server := range w.servers() {
					stalls[server] = longestStall
				}
				elections := w.electionsDuring(func() {
					began := time.Now()
					if took := w.stallDisks(busy, "r", stalls).granted(2 * longestStall).Sub(began); took < longestStall || took > longestStall+time.Second {
						t.Errorf("a free lock took %v", took)
					}
					time.Sleep(time.Minute)
				})
				if calls := w.Power.Calls(); elections > 0 || len(calls) > 0 {
					t.Errorf("%d elections, fence calls: %v", elections, calls)
				}
				w.checkNoJeopardy(idle, busy)
				w.checkNoneExpired()
			})
		})
	}
}

// The standbys' last writes were slow, and the master sends no others that would show their recovery.
func TestHungDisk_MasterHandsOverWhenOnlyTheOthersRecover(t *testing.T) {
	for _, common := range []time.Duration{8 * time.Second, 25 * time.Second} {
		t.Run(fmt.Sprint("after ", common), func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
				n1 := w.lockHolder("n1")
				master := w.Master()
				standbys := w.others(master)
				stalls := map[string]time.Duration{master: longestStall, standbys[0]: common, standbys[1]: common}
				w.stallDisks(n1, "r", stalls).granted(common + expiry)
				w.checkNoJeopardy(n1)
			})
		})
	}
}

// An election on such disks would outlast the nodes' locks.
func TestHungDisk_MasterStaysIfTheOthersAreSlow(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1 := w.lockHolder("n1")
		master := w.Master()
		for _, standby := range w.others(master) {
			w.SetSyncTime(standby, expiry/2)
		}
		w.stallDisks(n1, "r", map[string]time.Duration{master: longestStall}).granted(longestStall + expiry)
		if now := w.Master(); now != master {
			t.Errorf("the master is %q, and was %s", now, master)
		}
		w.checkNoJeopardy(n1)
	})
}

func TestHungDisk_MasterHandsOverBeyondItsBound(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1 := w.lockHolder("n1")
		master := ""
		for i := 0; master != w.Master(); i++ { // until one has used up its handovers, and stays
			if i > 20 {
				t.Fatal("each stall has caused a handover")
			}
			master = w.Master()
			w.stallDisks(n1, fmt.Sprint(i), map[string]time.Duration{master: time.Second}).granted(expiry)
			time.Sleep(2 * time.Second)
		}
		w.stallDisks(n1, "r", map[string]time.Duration{master: longestStall}).granted(11 * time.Second)
		w.checkNoJeopardy(n1)
	})
}

// It still answers the master, but the cluster could commit nothing without the other standby.
func TestHungDisk_StandbyIsNoSpare(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1 := w.lockHolder("n1")
		standbys := w.others(w.Master())
		w.stallDisks(n1, "r", map[string]time.Duration{standbys[0]: time.Minute}).granted(time.Second)
		time.Sleep(15 * time.Second)
		if err := w.Server(standbys[1]).Leave(t.Context(), false); !errors.Is(err, gulmerr.ErrLastQuorum) {
			t.Errorf("logout of the other standby: %v", err)
		}
		time.Sleep(50 * time.Second)
		if err := w.Server(standbys[1]).Leave(t.Context(), false); err != nil {
			t.Errorf("after the stall: %v", err)
		}
	})
}
