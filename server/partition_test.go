package server_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// TestS3_MinorityMasterExpiresNoNode: the old master, cut off with one node, expires
// no node; the majority's master does.
func TestS3_MinorityMasterExpiresNoNode(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		n1.take("r", client.EX)
		x := n2.enqueue("r", client.EX)
		old := w.Master()
		majority := append(w.others(old), "n2", "n3")
		w.Net.Partition([]string{old, "n1"}, majority)
		began := time.Now()
		x.granted(time.Minute)
		for _, e := range append(w.logs.find("node expired"), w.logs.find("fence begins")...) {
			if e.Attrs["server"] == old {
				t.Errorf("%s, without quorum, logged %q", old, e.Message)
			}
		}
		if calls := w.Power.Calls(); len(calls) != 1 || calls[0].Plan.Node != "n1" {
			t.Errorf("fences were %+v, want one of n1", calls)
		}
		lost := n1.received(client.EventLost)
		if len(lost) != 1 || !lost[0].At.Before(w.expiredAt("n1")) {
			t.Errorf("n1 was told lost at %v, expired at %v after the cut", lost, w.expiredAt("n1").Sub(began))
		}
		w.Net.HealAll()
		w.agree()
	})
}

// TestS3_NoQuorumNoExpiry: all servers are separated from each other and the nodes
// silent for many expiry times; then all come back with the same locks.
func TestS3_NoQuorumNoExpiry(t *testing.T) {
	for _, servers := range []int{3, 5} {
		t.Run(fmt.Sprint(servers, " servers"), func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Servers: servers}, func(t *testing.T, w *world) {
				n1, n2 := w.boot("n1"), w.boot("n2")
				l := n1.take("r", client.EX)
				x := n2.enqueue("r", client.EX)
				w.Net.Partition(w.servers(), w.servers())
				time.Sleep(20 * expiry)
				if l.Valid() == nil {
					t.Error("the holder still believes in its lock")
				}
				for _, s := range w.servers() {
					if st := w.status(s); st.GetQuorate() || len(st.GetWaitingFor()) == 0 {
						t.Errorf("%s says quorate %v, waiting for %q", s, st.GetQuorate(), st.GetWaitingFor())
					}
				}
				w.Net.HealAll()
				w.AwaitMaster(time.Minute)
				w.Await(time.Minute, "n1 to be safe again", func() bool { return l.Valid() == nil })
				w.checkNoneExpired()
				if x.answered() {
					t.Fatal("the lock was given away")
				}
				_ = l.Unlock()
				x.granted(time.Minute)
			})
		})
	}
}

// TestS3_TwoOfThreeServersGone: requests wait, and no node is expired or fenced.
// With one server back, service resumes, and the failed node gets its grace period
// first.
func TestS3_TwoOfThreeServersGone(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		n1.take("held", client.EX)
		gone := w.others("lk2")
		for _, s := range gone {
			w.KillServer(s)
		}
		w.Node("n1").Kill()
		free, behind := n2.startLock("free", client.EX), n2.startLock("held", client.EX)
		time.Sleep(10 * expiry)
		if free.answered() || behind.answered() {
			t.Fatal("a request was answered without quorum")
		}
		w.checkNoneExpired()
		w.StartServer(gone[0])
		master := w.AwaitMaster(time.Minute)
		free.granted(10 * time.Second)
		behind.granted(time.Minute)
		took := w.logs.find("master", "server="+master)
		if grace := w.expiredAt("n1").Sub(took[len(took)-1].At); grace < expiry {
			t.Errorf("n1 was expired only %v after the takeover", grace)
		}
	})
}

// TestS5_HolderKnowsBeforeExpiry: the holder is told jeopardy, then lost, then the
// servers expire it; after the network has healed it is told that it is expired.
func TestS5_HolderKnowsBeforeExpiry(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		l := n1.take("r", client.EX)
		ended := l.Context()
		x := n2.enqueue("r", client.EX)
		w.Power.Set("n1", behaviourHang)
		w.disconnect("n1")
		w.awaitState("n1", member.Expired, time.Minute)
		jeopardy, lost, expired := n1.received(client.EventJeopardy), n1.received(client.EventLost), w.expiredAt("n1")
		if len(jeopardy) != 1 || len(lost) != 1 || !jeopardy[0].At.Before(lost[0].At) || expired.Sub(lost[0].At) < expiry/6 {
			t.Fatalf("jeopardy %v, lost %v, expired %v", jeopardy, lost, expired)
		}
		if ended.Err() == nil || !errors.Is(l.Valid(), client.ErrLost) {
			t.Errorf("context %v, valid %v", ended.Err(), l.Valid())
		}
		w.reconnect("n1")
		w.Await(10*time.Second, "n1 to hear that it is expired", func() bool { return len(n1.received(client.EventExpired)) == 1 })
		if !errors.Is(l.Valid(), client.ErrNodeExpired) || !errors.Is(n1.node.Err(), client.ErrNodeExpired) {
			t.Errorf("lock: %v, node: %v", l.Valid(), n1.node.Err())
		}
		if x.answered() {
			t.Error("the lock was granted before the fence")
		}
	})
}

// TestS5_LostBeforeExpiredWheneverTheNetworkHeals: a node is never told that it is
// safe and then expired, whenever the network heals, even between the master's
// decision and its entry in the log.
func TestS5_LostBeforeExpiredWheneverTheNetworkHeals(t *testing.T) {
	for healed := expiry - time.Second; healed < expiry+1500*time.Millisecond; healed += proctest.Size[time.Duration](250, 50) * time.Millisecond {
		seeded(t, uint64(healed), gulmtest.ClusterOptions{Nodes: 1}, func(t *testing.T, w *world) {
			n1 := w.boot("n1")
			n1.take("r", client.EX)
			w.Power.Set("n1", behaviourHang)
			master := w.Master()
			w.logs.on(func(e entry) {
				if !e.is("node expired") {
					return
				}
				if state := n1.node.State(); state == client.StateSafe || state == client.StateJeopardy {
					t.Errorf("healed after %v: n1 believed to be %v when it was expired", healed, state)
				}
			})
			for _, s := range w.others(master) { // majorities take a while
				w.Net.SetDelay(master, s, 50*time.Millisecond, 0)
				w.Net.SetDelay(s, master, 50*time.Millisecond, 0)
			}
			time.Sleep(expiry)
			w.disconnect("n1")
			time.Sleep(healed)
			w.reconnect("n1")
			time.Sleep(2 * expiry)
		})
		if t.Failed() {
			return
		}
	}
}

// TestS5_SiblingKnowsBeforeExpiry: a process that crashes without a logout fails its
// node, and the node's other processes are told in time.
func TestS5_SiblingKnowsBeforeExpiry(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		var first, second *client.Node
		ready := make(chan error, 1)
		w.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
			var err error
			if first, err = boot.Dial(ctx); err == nil {
				second, err = boot.Dial(ctx)
			}
			if err == nil {
				_, err = first.Join(ctx, "fs", client.JoinOptions{})
			}
			ready <- err
			<-ctx.Done()
		})
		if err := <-ready; err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * expiry)
		w.checkNoneExpired()
		if second.State() != client.StateSafe {
			t.Errorf("with both alive the second is %v", second.State())
		}
		// By the time that its node is expired it must have been told that its locks
		// are lost; it may have heard of the expiry itself as well.
		w.logs.on(func(e entry) {
			if e.is("node expired") && second.State() < client.StateLost {
				t.Errorf("the second was %v when its node was expired", second.State())
			}
		})
		w.Power.Set("n1", behaviourHang)
		_ = first.Close()
		w.awaitState("n1", member.Expired, time.Minute)
		lost := false
		for e := range second.Events() {
			lost = e.Kind == client.EventLost || lost && e.Kind != client.EventSafe
			if e.Kind == client.EventExpired {
				break
			}
		}
		if !lost {
			t.Error("the second was told that it is expired, and not before that its locks are lost")
		}
	})
}

// TestS5_ShortCutKeepsLocksAndPlaces: a partition shorter than the expiry time has
// no effect.
func TestS5_ShortCutKeepsLocksAndPlaces(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2, n3 := w.boot("n1"), w.boot("n2"), w.boot("n3")
		l := n1.take("r", client.EX)
		second, third := n2.enqueue("r", client.EX), n3.enqueue("r", client.EX)
		for range 3 {
			w.disconnect("n1")
			w.disconnect("n2")
			time.Sleep(expiry - 2500*time.Millisecond)
			w.reconnect("n1")
			w.reconnect("n2")
			w.Await(10*time.Second, "both to be safe", func() bool {
				return n1.node.State() == client.StateSafe && n2.node.State() == client.StateSafe
			})
		}
		if err := l.Unlock(); err != nil {
			t.Fatal(err)
		}
		second.granted(time.Minute)
		if third.answered() {
			t.Error("n2 lost its place")
		}
		w.checkNoneExpired()
	})
}

// TestS6_SlowMajorityStillExpires: a master that needs long for a majority, because
// of slow links or disks, expires failed nodes, and only them.
func TestS6_SlowMajorityStillExpires(t *testing.T) {
	for _, delay := range []time.Duration{100 * time.Millisecond, 150 * time.Millisecond, 200 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
				n1, n2 := w.boot("n1"), w.boot("n2")
				n1.take("r", client.EX)
				x := n2.enqueue("r", client.EX)
				for _, a := range w.servers() {
					for _, b := range w.others(a) {
						w.Net.SetDelay(a, b, delay, 0)
					}
				}
				time.Sleep(10 * expiry)
				w.checkNoneExpired()
				w.Node("n1").Kill()
				x.granted(2 * time.Minute)
				if w.member("n2").State != member.LoggedIn {
					t.Error("n2 suffered")
				}
			})
		})
	}
}
