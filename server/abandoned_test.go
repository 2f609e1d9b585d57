//go:build e2e

package server_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
)

// impatient returns the context of a caller that gives up before a slow disk has written its entry.
func impatient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
	t.Cleanup(cancel)
	return ctx
}

// slowStandbys makes all disks slow, and returns the standbys.
func (w *world) slowStandbys() []string {
	time.Sleep(5 * time.Second) // until they have logged in
	all := slices.Clone(w.Config.Lock.Servers)
	for _, name := range all {
		w.SetSyncTime(name, 2*time.Second)
	}
	return slices.DeleteFunc(all, func(name string) bool { return name == w.Master() })
}

// The entry of gulm_tool expire commits even if the tool has given up, and the node's leases count from before that entry.
func TestS5_AbandonedExpiryRenewsNoLease(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, w *world) {
		const syncTime = expiry - time.Second
		n1 := w.boot("n1")
		n1.leaseOnly().take("r", client.EX)
		next := w.boot("n2").leaseOnly().enqueue("r", client.EX)
		w.SetSyncTime("lk1", syncTime)
		if _, err := w.admin("lk1").ForceExpire(impatient(t), &gulmv1.ForceExpireRequest{Node: "n1", Operator: "alice", Reason: "test"}); err == nil {
			t.Fatal("the call has not timed out")
		}
		time.Sleep(syncTime - time.Second)
		w.disconnect("n1")
		w.SetSyncTime("lk1", 0)

		at := next.granted(time.Minute)
		lost := n1.received(client.EventLost)
		if len(lost) != 1 {
			t.Fatalf("n1 was told %v", lost)
		}
		if lead := at.Sub(lost[0].At); lead < lease-expiry {
			t.Errorf("n1 has %v to end its work, but counts on %v", lead, lease-expiry)
		}
	})
}

func TestLeave_StandbyThatGivesUpLogsInAgain(t *testing.T) {
	for _, fenced := range []bool{false, true} {
		bubble(t, gulmtest.ClusterOptions{FenceServers: fenced}, func(t *testing.T, w *world) {
			standby := w.slowStandbys()[0]
			if err := w.Server(standby).Leave(impatient(t), false); err == nil {
				t.Fatal("the call has not timed out")
			}
			hasLeft := func() (left bool) {
				w.Server(w.Master()).View(func(s *state.State) { left = slices.Contains(s.ServersLeft(), standby) })
				return left
			}
			w.Await(time.Minute, "its logout", hasLeft)
			w.Await(time.Minute, "its login", func() bool { return !hasLeft() })
		})
	}
}

func TestLeave_AbandonedLogoutCountsAgainstTheQuorum(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1").take("r", client.EX)
		standbys := w.slowStandbys()
		w.Server(standbys[0]).Stop(impatient(t), false)
		if err := w.Server(standbys[1]).Leave(t.Context(), false); !errors.Is(err, gulmerr.ErrLastQuorum) {
			t.Errorf("the second of three servers leaves: %v", err)
		}
	})
}

// A master must not serve on after its logout, nor must a hung disk keep it from a stop.
func TestLeave_MasterAwaitsItsLogoutUnlessItMustStop(t *testing.T) {
	const syncTime = 5 * time.Second
	for _, how := range []string{"shutdown", "force", "signal"} {
		bubble(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, w *world) {
			s, began := w.Server("lk1"), time.Now()
			w.SetSyncTime("lk1", syncTime)
			if how == "signal" {
				s.Stop(impatient(t), false)
			} else if err := s.Leave(impatient(t), how == "force"); err != nil {
				t.Fatalf("%s: %v", how, err)
			}
			<-s.Done()
			if took := time.Since(began); (took >= syncTime) != (how == "shutdown") {
				t.Errorf("%s: it stops after %v", how, took)
			}
		})
	}
}
