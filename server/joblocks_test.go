//go:build e2e

package server_test

import (
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// A job in any lockspace is marked as one, takes one place in a list, and still has its lock while its node awaits the fence.
func TestJobs_ListedAndCountedAsJobs(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.Power.Set("n1", fencetest.Behaviour{Fail: -1})
		daemon := w.login("n1", w.Master())
		for i, name := range append(names.Slots("up", 3), "up") {
			w.requestJob(daemon, uint32(i+1), gulmv1.JobWait_JOB_WAIT_LIMITED, "night", name)
		}
		w.boot("n2").take("plain", client.EX)
		want := func(waiters uint64) {
			t.Helper()
			list, err := w.locks(&gulmv1.LocksRequest{Limit: 2})
			if err != nil || len(list) != 4 {
				t.Fatalf("%v, %v", list, err)
			}
			for _, r := range list {
				if r.GetJob() != (r.GetLockspace() == "night") {
					t.Errorf("%v", r)
				}
			}
			s := w.status(w.Master())
			if s.GetLocks() != 4 || s.GetWaiters() != waiters {
				t.Errorf("%d locks and %d waiters, want 4 and %d", s.GetLocks(), s.GetWaiters(), waiters)
			}
			for _, n := range s.GetNodes() {
				ofSessions := uint64(0)
				for _, x := range n.GetSessions() {
					ofSessions += x.GetLocks()
				}
				if locks := map[string]uint64{"n1": 3, "n2": 1}[n.GetName()]; n.GetLocks() != locks || ofSessions != locks {
					t.Errorf("%s has %d locks and its sessions %d, want %d", n.GetName(), n.GetLocks(), ofSessions, locks)
				}
			}
		}
		want(1)
		w.awaitState("n1", member.Expired, time.Minute)
		want(0)
	})
}
