//go:build e2e

package server_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func leasesOnly(servers, nodes int) gulmtest.ClusterOptions {
	return gulmtest.ClusterOptions{Servers: servers, Nodes: nodes, ClusterLease: lease}
}

// withPrograms logs in like a node daemon that has these programs.
func withPrograms(sessions ...uint64) func(*client.Config) {
	return func(c *client.Config) {
		c.Unimportant, client.Internal().Daemon(c).Programs = true, func() []uint64 { return sessions }
	}
}

// bootIdle boots a node that joins no lockspace.
func (w *world) bootIdle(name string, change ...func(*client.Config)) *user {
	w.t.Helper()
	u, ready := &user{w: w, name: name}, make(chan error, 1)
	program := func(ctx context.Context, boot *gulmtest.Boot) {
		login, cancel := context.WithTimeout(ctx, 3*lease)
		defer cancel()
		var err error
		u.node, err = boot.Dial(login, change...)
		if ready <- err; err == nil {
			u.listen(ctx)
		}
	}
	w.Await(time.Minute, "the end of the last boot", func() bool { return w.Node(name).Boot(program) })
	if err := <-ready; err != nil {
		w.t.Fatalf("boot %s: %v", name, err)
	}
	return u
}

// awaitGrants returns how long the open doubt still lasts.
func (w *world) awaitGrants() time.Duration {
	w.t.Helper()
	master, began := w.AwaitMaster(5*time.Minute), time.Now()
	if !w.status(master).GetInDoubt() {
		w.t.Fatal("no doubt is open")
	}
	w.Await(3*lease, "the end of the doubt", func() (over bool) {
		w.view(master, func(s *state.State) { over = !s.Doubt().Open() })
		return over
	})
	return time.Since(began)
}

func TestLeasesOnly_RejectsWhatNeedsAFence(t *testing.T) {
	bubble(t, leasesOnly(1, 1), func(t *testing.T, w *world) {
		u := w.bootIdle("n1")
		for how, want := range map[*client.JoinOptions]error{
			{}: gulmerr.ErrNoFence, {Policy: client.PolicyManual}: gulmerr.ErrNoFence,
			{Policy: client.PolicyLease, Lease: lease + time.Millisecond}: gulmerr.ErrLease,
		} {
			if _, err := u.node.Join(t.Context(), "app", *how); !errors.Is(err, want) {
				t.Errorf("%+v: %v, want %v", how, err, want)
			}
		}
		for _, d := range []time.Duration{lease / 2, lease} {
			if _, err := u.node.Join(t.Context(), client.DefaultLockspace, client.JoinOptions{Policy: client.PolicyLease, Lease: d}); (err == nil) != (d == lease) {
				t.Errorf("lease of %v in the lockspace of cron jobs: %v", d, err)
			}
		}
		u = u.leased()
		u.take("plain", client.EX)
		if _, err := u.Lock(t.Context(), "kept", client.EX, client.Persistent); !errors.Is(err, gulmerr.ErrNoFence) {
			t.Errorf("persistent lock: %v", err)
		}
		for _, other := range []string{"20.0", "40.0"} {
			if _, err := w.apply(w.edited("cluster_lease = 30.0", "cluster_lease = "+other)); err == nil || !strings.Contains(err.Error(), "fixed at the bootstrap") {
				t.Errorf("lease of %s: %v", other, err)
			}
		}
		w.configure("allowed_misses = 2", "allowed_misses = 3")
		w.AwaitMaster(time.Minute)
		if _, err := w.admin("lk1").RehearseFence(t.Context(), &gulmv1.RehearseFenceRequest{}); err != nil || u.node.ClusterLease() != lease {
			t.Errorf("rehearsal: %v; lease %v", err, u.node.ClusterLease())
		}
	})
}

func TestLeasesOnly_FailuresNeedNoOperator(t *testing.T) {
	bubble(t, leasesOnly(3, 4), func(t *testing.T, w *world) {
		for _, name := range []string{"n1", "n2", "n3"} {
			w.bootIdle(name).leased().take("r", client.PR)
			w.disconnect(name)
		}
		cut := time.Now()
		w.bootIdle("n4")
		if err := w.ForceExpire("n4"); err != nil { // it has no lease that could end
			t.Fatal(err)
		}
		w.awaitState("n4", member.Fenced, lease)
		w.Node("n4").Kill()
		if took := w.bootIdle("n4").leased().enqueue("r", client.EX).granted(2 * lease).Sub(cut); took < lease-time.Second {
			t.Errorf("granted after %v", took)
		}
		if w.status(w.Master()).GetBreaker().GetPaused() {
			t.Error("fencing is paused")
		}
		w.agree()
	})
}

func TestLeasesOnly_DaemonOutlastsAnOutageShorterThanTheLease(t *testing.T) {
	bubble(t, leasesOnly(1, 1), func(t *testing.T, w *world) {
		held := w.bootIdle("n1", withPrograms()).leased().take("r", client.EX)
		w.disconnect("n1")
		time.Sleep(lease / 2)
		w.reconnect("n1")
		w.Await(lease, "a valid lock", func() bool { return held.Valid() == nil })
		if got := w.historyOf("n1"); got != "node_logged_in node_expired node_returned" {
			t.Errorf("events: %s", got)
		}
	})
}

func TestLeasesOnly_LogLoss(t *testing.T) {
	for name, c := range map[string]struct {
		lost        func(w *world)
		least, most time.Duration
	}{
		"all report": {func(*world) {}, 0, lease / 2},
		"lost login": {func(w *world) { w.bootIdle("n2").leased().take("r", client.EX); w.disconnect("n2") }, leaseRelease, leaseRelease + expiry},
		"no daemon":  {func(*world) {}, leaseRelease, leaseRelease + expiry},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, leasesOnly(1, 2), func(t *testing.T, w *world) {
				kept := w.bootIdle("n1", withPrograms()).leased().take("kept", client.EX)
				w.LoseEntries(func() { c.lost(w) })
				w.AwaitMaster(time.Minute)
				began := time.Now()
				switch name {
				case "all report":
					w.bootIdle("n2", withPrograms())
				case "no daemon":
					w.bootIdle("n2")
				}
				w.awaitGrants()
				if took := time.Since(began); took < c.least || took > c.most || kept.Valid() != nil {
					t.Errorf("grants after %v, want %v to %v; the known lock: %v", took, c.least, c.most, kept.Valid())
				}
			})
		})
	}
}

// A daemon's heartbeats renew the lease of a job that the servers have lost.
func TestLeasesOnly_WaitCountsFromTheLastRenewal(t *testing.T) {
	bubble(t, leasesOnly(1, 1), func(t *testing.T, w *world) {
		u := w.bootIdle("n1", withPrograms(99))
		w.LoseEntries(func() {})
		w.awaitGrants()
		if ended := u.received(client.EventExpired); len(ended) == 0 || time.Since(ended[0].At) < lease-expiry {
			t.Errorf("grants at %v; the daemon was told %v", time.Now(), ended)
		}
	})
}

func TestLeasesOnly_NextMasterWaitsToo(t *testing.T) {
	bubble(t, leasesOnly(3, 1), func(t *testing.T, w *world) {
		w.LoseEntries(func() { w.bootIdle("n1").leased().take("r", client.EX) })
		w.disconnect("n1")
		first := w.AwaitMaster(5 * time.Minute)
		time.Sleep(lease / 2)
		w.KillServer(first)
		if took := w.awaitGrants(); took < lease {
			t.Errorf("grants after %v", took)
		}
	})
}

func TestLeasesOnly_Recovery(t *testing.T) {
	for machine, waits := range map[string]bool{"original": false, "replacement": true, "rebooting replacement": true, "": true} {
		t.Run(fmt.Sprintf("reporting machine %q", machine), func(t *testing.T) {
			bubble(t, leasesOnly(3, 1), func(t *testing.T, w *world) {
				w.bootIdle("n1", withPrograms(), func(c *client.Config) { c.Machine = "original" }).leased().take("r", client.EX)
				survivor, lost := w.wipeMajority()
				w.Node("n1").Kill()
				w.StartServer(lost[0])
				w.StartServer(lost[1])
				time.Sleep(3 * time.Second)
				if fenced := w.recover(survivor, nil, lost...).GetFenced(); len(fenced) > 0 {
					t.Errorf("to be fenced: %v", fenced)
				}
				began := time.Now()
				if machine != "" {
					w.bootIdle("n1", withPrograms(), func(c *client.Config) { c.Machine = machine })
				}
				if machine == "rebooting replacement" {
					w.Node("n1").Kill()
					w.bootIdle("n1", withPrograms(), func(c *client.Config) { c.Machine = machine })
				}
				w.awaitGrants()
				if took := time.Since(began); took >= lease != waits || w.counts().Locks != 0 {
					t.Errorf("grants after %v, with %+v", took, w.counts())
				}
				w.agree()
			})
		})
	}
}

func TestLeasesOnly_HoldOutlastsNodeAndMaster(t *testing.T) {
	const hold = 2 * time.Minute
	bubble(t, leasesOnly(3, 2), func(t *testing.T, w *world) {
		other := w.bootIdle("n2").leased()
		time.Sleep(lease) // the state's clock falls behind
		job := w.login("n1", w.Master())
		job.attach(0)
		space := job.do(&gulmv1.Request{Op: gulmv1.Op_OP_JOIN, Name: []byte("app"), Policy: gulmv1.Policy_POLICY_LEASE})[0].GetNumber()
		job.do(&gulmv1.Request{Op: gulmv1.Op_OP_LOCK, Lock: 1, Lockspace: space, Name: []byte("r"), Mode: gulmv1.Mode_MODE_EX})
		logout := &gulmv1.LogoutRequest{Session: job.session, LoginId: job.loginID, HoldMs: hold.Milliseconds()}
		if _, err := w.core(w.Master()).Logout(t.Context(), logout); err != nil {
			t.Fatal(err)
		}
		began, next := time.Now(), other.enqueue("r", client.EX)
		w.KillServer(w.Master())
		w.bootIdle("n1").leased()
		w.disconnect("n1")
		w.awaitState("n1", member.Expired, lease)
		w.view(w.Master(), func(s *state.State) {
			if err := s.Check(); err != nil {
				t.Error(err)
			}
		})
		if took := next.granted(2 * hold).Sub(began); took < hold-time.Second || took > hold+lease/2 {
			t.Errorf("granted after %v", took)
		}
	})
}

func TestLeasesOnly_RecoveryKeepsTheLease(t *testing.T) {
	bubble(t, leasesOnly(3, 1), func(t *testing.T, w *world) {
		w.bootIdle("n1")
		same, shorter := w.edited("= 30.0", "= 30").GetFiles(), w.edited("= 30.0", "= 10").GetFiles()
		survivor, lost := w.wipeMajority()
		time.Sleep(3 * time.Second)
		for _, files := range []*gulmv1.ConfigurationFiles{shorter, same} {
			stream, err := w.admin(survivor).RecoverCluster(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			_ = stream.Send(&gulmv1.RecoverClusterRequest{Off: lost, Operator: "alice", Files: files, UseFiles: true}) // the reply says why
			if _, err := stream.CloseAndRecv(); (err == nil) != (files == same) {
				t.Fatalf("%s: %v", files.GetCluster(), err)
			}
		}
	})
}

// wipeMajority leaves only the master with its data.
func (w *world) wipeMajority() (survivor string, lost []string) {
	survivor = w.Master()
	lost = w.others(survivor)
	for _, server := range lost {
		w.WipeServer(server)
	}
	return survivor, lost
}
