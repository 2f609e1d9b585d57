//go:build e2e

package server_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// lease is the time-to-live of the lockspace "app" of these tests.
const lease = 30 * time.Second

// leaseRelease is when its locks move.
const leaseRelease = lease + timing.LeaseMargin

// leased joins the lockspace "app".
func (u *user) leased() *user {
	u.w.t.Helper()
	ls, err := u.node.Join(u.w.t.Context(), "app", client.JoinOptions{Policy: client.PolicyLease, Lease: lease})
	if err != nil {
		u.w.t.Fatalf("node %s: %v", u.name, err)
	}
	return &user{Lockspace: ls, w: u.w, name: u.name, node: u.node}
}

// leaseOnly joins "app" and leaves every other lockspace.
func (u *user) leaseOnly() *user {
	u.w.t.Helper()
	if err := u.Leave(u.w.t.Context()); err != nil {
		u.w.t.Fatal(err)
	}
	return u.leased()
}

// lastSign returns when the master last heard of a node.
func (w *world) lastSign(node string) time.Time {
	w.t.Helper()
	for _, n := range w.status(w.Master()).GetNodes() {
		if n.GetName() == node && n.GetLastBeatMs() >= 0 {
			return time.Now().Add(-time.Duration(n.GetLastBeatMs()) * time.Millisecond)
		}
	}
	w.t.Fatalf("the master has never heard of %s", node)
	return time.Time{}
}

// checkDelay checks that something happened as soon as a time had passed, and not
// earlier.
func checkDelay(t *testing.T, what string, from, at time.Time, after time.Duration) {
	t.Helper()
	if took := at.Sub(from); took < after-time.Millisecond || took > after+look { // stamps are cut to milliseconds
		t.Errorf("%s after %v, want %v", what, took, after)
	}
}

// TestS5_LeaseEndsAfterItsTime: a node that is cut off loses its locks under a lease
// once the lease time has passed since its last heartbeat, not earlier, and was told
// long before. No fence agent runs, tokens grow, and status shows what is waited for
// and how it ended. The machine has not booted; its next incarnation may log in.
func TestS5_LeaseEndsAfterItsTime(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		a, b := n1.leaseOnly(), n2.leaseOnly()
		old := a.take("r", client.EX)
		x := b.enqueue("r", client.EX)
		w.disconnect("n1")
		time.Sleep(expiry / 2)
		last := w.lastSign("n1")
		w.awaitState("n1", member.Expired, time.Minute)
		checkLeaseStatus(t, w, "n1")
		at := x.granted(time.Minute)
		checkDelay(t, "granted", last, at, leaseRelease)
		lost := n1.received(client.EventLost)
		if len(lost) != 1 || old.Valid() == nil {
			t.Fatalf("n1 was told %v, its lock is good: %v", lost, old.Valid())
		}
		// It was told before the servers expired it, and long before the grant.
		if dead := w.expiredAt("n1"); !lost[0].At.Before(dead) || at.Sub(lost[0].At) < lease-expiry {
			t.Errorf("n1 knew at %v, was expired at %v, its lock was granted at %v", lost[0].At, dead, at)
		}
		if x.lock.Token() <= old.Token() {
			t.Errorf("token %d after %d", x.lock.Token(), old.Token())
		}
		if calls := w.Power.CallsFor("n1"); len(calls) > 0 {
			t.Errorf("agents were run: %+v", calls)
		}
		n := w.member("n1")
		if n.State != member.Fenced || n.Fence.State != member.FenceLeaseEnded || n.Fence.By != "its time-to-live of 30.000 s" {
			t.Errorf("the record says %+v", n)
		}
		if len(w.logs.find("lease ended, node released without a fence", "node=n1", "incarnation=1")) != 1 {
			t.Error("the end of the lease is not in the audit log")
		}
		w.reconnect("n1")
		w.Node("n1").Kill()
		w.Await(time.Minute, "the end of n1", func() bool { return !w.Node("n1").Up() })
		if again := w.boot("n1"); again.node.Incarnation() != 2 {
			t.Errorf("n1 came back as incarnation %d", again.node.Incarnation())
		}
	})
}

// checkLeaseStatus checks what the servers show of an expired node that waits for
// its lease only.
func checkLeaseStatus(t *testing.T, w *world, node string) {
	t.Helper()
	about := "lease of node " + node + " to end, "
	st := w.status(w.Master())
	if !slices.ContainsFunc(st.GetWaitingFor(), func(s string) bool {
		return strings.HasPrefix(s, about) && strings.HasSuffix(s, `left in lockspace "app"; 1 locks retained; no fence`)
	}) || slices.ContainsFunc(st.GetWaitingFor(), func(s string) bool { return strings.HasPrefix(s, "fence of") }) {
		t.Errorf("status waits for %q", st.GetWaitingFor())
	}
	for _, n := range st.GetNodes() {
		if n.GetName() != node {
			continue
		}
		l := n.GetLeases()
		if !n.GetNoAgents() || len(l) != 1 || l[0].GetLockspace() != "app" || l[0].GetTimeMs() != lease.Milliseconds() ||
			l[0].GetLeftMs() <= 0 || l[0].GetLeftMs() > (leaseRelease-expiry).Milliseconds() || l[0].GetLocks() != 1 {
			t.Errorf("%s: no agents: %v, leases %v", node, n.GetNoAgents(), l)
		}
	}
	list, err := w.locks(&gulmv1.LocksRequest{Lockspace: "app", Contended: true})
	if err != nil || len(list) != 1 || list[0].GetPolicy() != gulmv1.Policy_POLICY_LEASE || list[0].GetLeaseMs() != uint32(lease.Milliseconds()) ||
		!strings.HasPrefix(list[0].GetLocks()[0].GetHeldFor(), about) {
		t.Errorf("locks are %v, %v", list, err)
	}
	ledger, err := w.admin(w.Master()).Fences(t.Context(), &gulmv1.FencesRequest{Node: node})
	if err != nil || !strings.HasPrefix(ledger.GetNodes()[0].GetWaitsFor(), about) {
		t.Errorf("ledger says %v, %v", ledger, err)
	}
}

// TestLease_SameBootLogsInAgain: a process on a machine that has not booted can log
// in when the leases have ended; until then the refusal says that it has to wait for
// them.
func TestLease_SameBootLogsInAgain(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		n2 := w.boot("n2").leaseOnly()
		first, refused := make(chan error, 1), make(chan error, 1)
		again := make(chan uint64, 1)
		w.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
			n, err := boot.Dial(ctx)
			if err == nil {
				var ls *client.Lockspace
				if ls, err = n.Join(ctx, "app", client.JoinOptions{Policy: client.PolicyLease, Lease: lease}); err == nil {
					_, err = ls.Lock(ctx, "r", client.EX)
				}
			}
			first <- err
			_ = n.Close()
			w.Await(time.Minute, "n1 expired", func() bool { return w.member("n1").State == member.Expired })
			short, cancel := context.WithTimeout(ctx, time.Second)
			_, err = boot.Dial(short)
			cancel()
			refused <- err
			for {
				if n, err := boot.Dial(ctx); err == nil {
					again <- n.Incarnation()
					<-ctx.Done()
					return
				}
				time.Sleep(time.Second)
			}
		})
		if err := <-first; err != nil {
			t.Fatal(err)
		}
		x := n2.enqueue("r", client.EX)
		if err := <-refused; err == nil || !strings.Contains(err.Error(), "lease of node n1 to end") {
			t.Errorf("before the lease has ended: %v", err)
		}
		at := x.granted(time.Minute)
		if incarnation := <-again; incarnation != 2 || time.Now().Before(at) {
			t.Errorf("n1 came back as incarnation %d, %v after the grant", incarnation, time.Since(at))
		}
		if len(w.Power.CallsFor("n1")) > 0 {
			t.Error("agents were run")
		}
	})
}

// TestLease_MixedNode: a node cannot be fenced. Its locks under a lease are released
// with the lease; the others wait for the fence.
func TestLease_MixedNode(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		a, b := n1.leased(), n2.leased()
		n1.take("r", client.EX)
		a.take("r", client.EX)
		x, y := b.enqueue("r", client.EX), n2.enqueue("r", client.EX)
		w.Power.Set("n1", fencetest.Behaviour{Fail: -1})
		w.disconnect("n1")
		time.Sleep(expiry / 2)
		last := w.lastSign("n1")
		checkDelay(t, "granted", last, x.granted(time.Minute), leaseRelease)
		if n := w.member("n1"); n.State != member.Expired || y.answered() {
			t.Fatalf("n1 is %v, the lock under a fence was granted: %v", n.State, y.answered())
		}
		synctest.Wait() // the grant can overtake the master's log line
		if len(w.Power.CallsFor("n1")) == 0 || len(w.logs.find("lease ended, locks released without a fence", "node=n1")) != 1 {
			t.Errorf("agents ran %d times, log %v", len(w.Power.CallsFor("n1")), w.logs.find("lease ended, locks released without a fence"))
		}
		time.Sleep(10 * lease)
		if y.answered() {
			t.Fatal("the lock under a fence was granted without proof")
		}
		w.Power.Set("n1", fencetest.Behaviour{})
		y.granted(3 * time.Minute)
		if f := w.member("n1").Fence; f.State != member.FenceSucceeded {
			t.Errorf("the record says %+v", f)
		}
	})
}

// TestLease_ProofComesFirst: a fence that succeeds before the lease has ended
// releases the locks under the lease as well.
func TestLease_ProofComesFirst(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		a, b := n1.leased(), n2.leased()
		a.take("r", client.EX)
		x := b.enqueue("r", client.EX)
		w.Node("n1").Kill()
		killed := time.Now()
		if took := x.granted(time.Minute).Sub(killed); took >= lease {
			t.Errorf("granted after %v", took)
		}
		if f := w.member("n1").Fence; f.State != member.FenceSucceeded {
			t.Errorf("the record says %+v", f)
		}
	})
}

// changeCost is what a change of the master may add to a lease: the time without a master, and
// what the last one had not written down.
const changeCost = 8 * time.Second

// TestLease_goesOnWithTheNextMaster: a lease ends once its time has passed, although the master
// has changed meanwhile.
func TestLease_goesOnWithTheNextMaster(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		a, b := w.boot("n1").leaseOnly(), w.boot("n2").leaseOnly()
		a.take("r", client.EX)
		x := b.enqueue("r", client.EX)
		last := w.lastSign("n1")
		w.Node("n1").Kill()
		w.awaitState("n1", member.Expired, time.Minute)
		time.Sleep(lease - expiry - 5*time.Second)
		first := w.Master()
		w.KillServer(first)
		if took := x.granted(2 * time.Minute).Sub(last); took < lease || took > lease+changeCost {
			t.Errorf("granted after %v, want %v", took, lease)
		}
	})
}

// TestLease_DeposedMasterReleasesNothing: a master that is cut off when a lease ends
// releases nothing; the next one does.
func TestLease_DeposedMasterReleasesNothing(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		a, b := w.boot("n1").leaseOnly(), w.boot("n2").leaseOnly()
		a.take("r", client.EX)
		x := b.enqueue("r", client.EX)
		w.Node("n1").Kill()
		w.awaitState("n1", member.Expired, time.Minute)
		time.Sleep(lease - expiry - 3*time.Second)
		first := w.Master()
		w.Net.Partition([]string{first}, w.others(first))
		x.granted(3 * time.Minute)
		for _, e := range append(w.logs.find("lease ended, node released without a fence"), w.logs.find("lease ended, locks released without a fence")...) {
			if e.Attrs["server"] == first {
				t.Errorf("the master that was cut off released locks: %+v", e)
			}
		}
	})
}

// TestLease_PauseHoldsNothing: while automatic fencing is paused, a node with leases
// only is expired and loses its locks when they end, since it needs no fence. A node
// that needs a fence is not expired.
func TestLease_PauseHoldsNothing(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers, Nodes: 4}, func(t *testing.T, w *world) {
		users := w.bootAll(4)
		a, b, mixed := users[0].leaseOnly(), users[1].leaseOnly(), users[2].leased()
		a.take("r", client.EX)
		mixed.take("s", client.EX)
		x, y := b.enqueue("r", client.EX), b.enqueue("s", client.EX)
		if _, err := w.admin(w.Master()).PauseFencing(t.Context(), &gulmv1.PauseFencingRequest{Operator: "alice", Reason: "works"}); err != nil {
			t.Fatal(err)
		}
		w.Node("n1").Kill()
		w.Node("n3").Kill()
		time.Sleep(expiry / 2)
		last := w.lastSign("n1")
		checkDelay(t, "granted", last, x.granted(time.Minute), leaseRelease)
		time.Sleep(10 * lease)
		if n := w.member("n3"); n.State != member.LoggedIn || y.answered() {
			t.Errorf("n3 is %v, its lock was granted: %v", n.State, y.answered())
		}
		if len(w.Power.Calls()) > 0 {
			t.Errorf("agents were run: %+v", w.Power.Calls())
		}
		if _, err := w.admin(w.Master()).ResumeFencing(t.Context(), &gulmv1.ResumeFencingRequest{Operator: "alice"}); err != nil {
			t.Fatal(err)
		}
		y.granted(time.Minute)
	})
}

// TestLease_ForcedExpiry: an operator's command expires a node, but does not end its
// lease, which runs its full time from then on.
func TestLease_ForcedExpiry(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		a, b := n1.leaseOnly(), n2.leaseOnly()
		old := a.take("r", client.EX)
		x := b.enqueue("r", client.EX)
		time.Sleep(time.Minute)
		last := w.lastSign("n1")
		if _, err := w.admin(w.Master()).ForceExpire(t.Context(), &gulmv1.ForceExpireRequest{Node: "n1", Operator: "alice", Reason: "test"}); err != nil {
			t.Fatal(err)
		}
		w.Await(expiry, "n1 told", func() bool { return old.Valid() != nil })
		checkDelay(t, "granted", last, x.granted(time.Minute), leaseRelease)
		if len(w.Power.CallsFor("n1")) > 0 {
			t.Error("agents were run")
		}
	})
}

// TestLease_UnimportantEndsAlone: a session that is not important and holds locks
// under a lease ends without its node when the lease has ended.
func TestLease_UnimportantEndsAlone(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		first, second := w.pair(unimportant)
		b := w.boot("n2").leaseOnly()
		ls, err := second.Join(t.Context(), "app", client.JoinOptions{Policy: client.PolicyLease})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := ls.Lock(t.Context(), "r", client.EX); err != nil {
			t.Fatal(err)
		}
		x := b.enqueue("r", client.EX)
		_ = second.Close()
		closed := time.Now()
		at := x.granted(time.Minute)
		if took := at.Sub(closed); took < leaseRelease-expiry || took > leaseRelease+time.Second {
			t.Errorf("granted after %v", took)
		}
		w.checkNoneExpired()
		if first.State() != client.StateSafe {
			t.Errorf("the important one is %v", first.State())
		}
	})
}

// TestLease_Joins: a lease must be asked for by name, with the same sufficient time
// by all sessions, and is refused for file systems.
func TestLease_Joins(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		for _, c := range []struct {
			opts client.JoinOptions
			want error
		}{
			{client.JoinOptions{Policy: client.PolicyLease}, gulmerr.ErrLease},
			{client.JoinOptions{Policy: client.PolicyLease, Lease: n1.node.Expiry() - time.Millisecond}, gulmerr.ErrLease},
			{client.JoinOptions{Policy: client.PolicyLease, Lease: 24*time.Hour + 1}, gulmerr.ErrLease},
			{client.JoinOptions{Policy: client.PolicyLease, Lease: -1}, gulmerr.ErrLease},
			{client.JoinOptions{Lease: lease}, gulmerr.ErrLease},
			{client.JoinOptions{Policy: client.PolicyManual, Lease: lease}, gulmerr.ErrLease},
		} {
			if _, err := n1.node.Join(t.Context(), "new", c.opts); !is(err, c.want) {
				t.Errorf("%+v: %v, want %v", c.opts, err, c.want)
			}
		}
		a := n1.leased()
		for _, opts := range []client.JoinOptions{{}, {Policy: client.PolicyManual}, {Policy: client.PolicyLease, Lease: lease + 1}} {
			if _, err := n2.node.Join(t.Context(), "app", opts); !is(err, gulmerr.ErrPolicy) {
				t.Errorf("%+v: %v", opts, err)
			}
		}
		if _, err := n2.node.Join(t.Context(), "app", client.JoinOptions{Policy: client.PolicyLease}); err != nil {
			t.Errorf("the time that there is: %v", err)
		}
		_, err := a.Mount(t.Context(), client.MountOptions{Journals: 2, OnRecover: func(context.Context, client.Recovery) error { return nil }})
		if !is(err, gulmerr.ErrNoProof) {
			t.Errorf("mounted: %v", err)
		}
	})
}

// TestLease_LastByAReplay: a failed node's last lockspace without a lease is
// released when another node has replayed its journal. Its lease then settles the
// node.
func TestLease_LastByAReplay(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		n1.leaseOnly()
		replayed, done := make(chan struct{}), make(chan struct{})
		end := sync.OnceFunc(func() { close(done) })
		defer end()
		var mounts [2]*client.Mount
		for i, n := range []*user{n1, n2} {
			m, err := n.under(client.PolicyManual).Mount(t.Context(), client.MountOptions{Journals: 2, OnRecover: func(ctx context.Context, _ client.Recovery) error {
				close(replayed)
				<-done
				return nil
			}})
			if err != nil {
				t.Fatal(err)
			}
			if mounts[i] = m; i == 0 {
				if err := m.OthersMayMount(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := mounts[0].Withdraw(t.Context()); err != nil {
			t.Fatal(err)
		}
		<-replayed
		w.disconnect("n1")
		w.awaitState("n1", member.Expired, time.Minute)
		time.Sleep(10 * lease)
		if n := w.member("n1"); n.State != member.Expired {
			t.Fatalf("n1 is %v while the journal that it gave up is not replayed", n.State)
		}
		end()
		w.awaitState("n1", member.Fenced, lease)
		if f := w.member("n1").Fence; f.State != member.FenceLeaseEnded || len(w.Power.CallsFor("n1")) > 0 {
			t.Errorf("the record says %+v, agents ran %d times", f, len(w.Power.CallsFor("n1")))
		}
	})
}
