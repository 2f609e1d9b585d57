package server_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
)

// seeds is for tests with random faults.
var seeds = flag.Uint64("seeds", 1, "runs of TestS4_EveryRequestIsAppliedOnce, each with other faults")

// TestS5_BeatsAreAcknowledgedByAMajorityOnly: a master that is cut off from the
// other servers acknowledges no heartbeat that arrives later.
func TestS5_BeatsAreAcknowledgedByAMajorityOnly(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		// Between two beats: at the same instant either could be first.
		const every = 10 * time.Millisecond
		const cut = 3*time.Second - every/2
		old := w.Master()
		r := w.login("n1", old)
		r.attach(0)
		var newest, atCut atomic.Uint64
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		time.AfterFunc(cut, func() {
			w.Net.Partition([]string{old}, w.others(old))
			atCut.Store(newest.Load())
		})
		r.beats(ctx, every, func(n uint64) { newest.Store(max(newest.Load(), n)) })
		// A confirmation that was under way may acknowledge those that had arrived.
		if sent := uint64(cut/every) + 1; atCut.Load() < 200 || newest.Load() > sent {
			t.Errorf("beat %d was acknowledged, %d were at the cut, and %d sent", newest.Load(), atCut.Load(), sent)
		}
	})
}

// TestS4_EveryRequestIsAppliedOnce, although streams break all the time and masters
// die: the grants that the servers count, those that the nodes had, and the requests
// agree in number.
func TestS4_EveryRequestIsAppliedOnce(t *testing.T) {
	const rounds, workers = 150, 3
	first := proctest.FirstSeed(t, 1)
	for seed := first; seed < first+*seeds; seed++ {
		t.Logf("seed %d", seed)
		seeded(t, seed, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
			users := []*user{w.boot("n1"), w.boot("n2"), w.boot("n3")}
			before := w.tokens()
			var grants atomic.Uint64
			var working, cutting sync.WaitGroup
			ctx, cancel := context.WithCancel(t.Context())
			for _, u := range users {
				for i := range workers {
					working.Go(func() { countRounds(t, u, fmt.Sprint("r", i%2), rounds, &grants) })
				}
			}
			cutting.Go(func() { w.cutStreams(ctx, rand.New(rand.NewPCG(seed, 7))) })
			working.Wait()
			cancel()
			cutting.Wait()
			w.AwaitMaster(time.Minute)
			w.Await(time.Minute, "the last unlocks", func() bool { return w.counts().Locks == 0 })
			if got := w.tokens() - before; got != grants.Load() || got != rounds*workers*3*2 {
				t.Errorf("servers granted %d times, nodes know of %d, want %d", got, grants.Load(), rounds*workers*3*2)
			}
			w.checkNoneExpired()
			w.agree()
		})
	}
}

// countRounds locks, converts and unlocks a resource, and counts the grants.
func countRounds(t *testing.T, u *user, resource string, rounds int, grants *atomic.Uint64) {
	for range rounds {
		l, err := u.Lock(context.Background(), resource, client.EX)
		if err != nil {
			t.Error(err)
			return
		}
		grants.Add(1)
		if err := l.Convert(context.Background(), client.PR); err != nil {
			t.Error(err)
			return
		}
		grants.Add(1)
		time.Sleep(5 * time.Millisecond)
		if err := l.Unlock(); err != nil {
			t.Error(err)
			return
		}
	}
}

// cutStreams breaks connections, and now and then kills the master.
func (w *world) cutStreams(ctx context.Context, rnd *rand.Rand) {
	for i := 1; ctx.Err() == nil; i++ {
		node := fmt.Sprint("n", 1+rnd.IntN(3))
		w.Net.Partition([]string{node}, w.servers(), gulmtest.Reset)
		time.Sleep(time.Duration(rnd.IntN(30)) * time.Millisecond)
		w.reconnect(node)
		if master := w.Master(); i%25 == 0 && master != "" {
			w.KillServer(master)
			time.Sleep(time.Second)
			w.StartServer(master)
		}
		time.Sleep(time.Duration(rnd.IntN(200)) * time.Millisecond)
	}
}

func (w *world) tokens() (n uint64) {
	w.view(w.AwaitMaster(time.Minute), func(s *state.State) { n = s.Locks().Counters().Token })
	return n
}

// TestGuide_ShutdownOfTheMasterHandsOver: a clean shutdown is no failure: another
// server takes over at once, no lock is lost, no node is fenced.
func TestGuide_ShutdownOfTheMasterHandsOver(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		l := n1.take("r", client.EX)
		x := n2.enqueue("r", client.EX)
		old := w.Master()
		began := time.Now()
		if err := w.ShutdownServer(t.Context(), old, false); err != nil {
			t.Fatal(err)
		}
		master := w.AwaitMaster(10 * time.Second)
		took := w.logs.find("master", "server="+master)
		if d := took[len(took)-1].At.Sub(began); d > 500*time.Millisecond {
			t.Errorf("hand-over took %v, as long as an election", d)
		}
		time.Sleep(5 * expiry)
		w.checkNoneExpired()
		if l.Valid() != nil || x.answered() {
			t.Error("the lock did not survive")
		}
		st := w.status(master)
		for _, s := range st.GetServers() {
			if s.GetLoggedOut() != (s.GetName() == old) || s.GetReachable() == (s.GetName() == old) {
				t.Errorf("status says %v", s)
			}
		}
		w.StartServer(old)
		w.Await(10*time.Second, "the server to be back", func() bool {
			for _, s := range w.status(w.Master()).GetServers() {
				if s.GetLoggedOut() || !s.GetReachable() {
					return false
				}
			}
			return true
		})
	})
}

// TestGuide_LastQuorumIsNotShutDown while nodes are logged in, except by force.
func TestGuide_LastQuorumIsNotShutDown(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		l := n1.take("r", client.EX)
		master := w.Master()
		standbys := w.others(master)
		if err := w.ShutdownServer(t.Context(), standbys[0], false); err != nil {
			t.Fatal(err)
		}
		for _, s := range []string{standbys[1], master} {
			if _, err := w.admin(s).Shutdown(t.Context(), &gulmv1.ShutdownRequest{}); !is(err, gulmerr.ErrLastQuorum) {
				t.Errorf("shutdown of %s: %v", s, err)
			}
		}
		time.Sleep(3 * expiry)
		if l.Valid() != nil {
			t.Error("the refused shutdown did harm")
		}
		if err := w.ShutdownServer(t.Context(), standbys[1], true); err != nil {
			t.Errorf("forced: %v", err)
		}
		time.Sleep(3 * expiry)
		w.checkNoneExpired()
		w.StartServer(standbys[0])
		w.AwaitMaster(time.Minute)
		w.Await(time.Minute, "n1 to be safe", func() bool { return l.Valid() == nil })
		if err := n1.node.Logout(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := w.admin(w.Master()).Shutdown(t.Context(), &gulmv1.ShutdownRequest{}); err != nil {
			t.Errorf("without nodes: %v", err)
		}
	})
}

// TestGuide_AllMachinesShutDown at the same time: nodes can unmount and log out before the last quorum is gone.
func TestGuide_AllMachinesShutDown(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		n1 := w.boot("n1")
		l := n1.take("r", client.EX)
		var stopped sync.WaitGroup
		began := time.Now()
		for _, s := range w.servers() {
			stopped.Go(func() {
				w.Server(s).Stop(t.Context(), true)
				w.KillServer(s)
			})
		}
		time.Sleep(time.Minute) // services end
		if err := l.Unlock(); err != nil {
			t.Error(err)
		}
		n1.take("unmount", client.EX)
		if err := n1.node.Logout(t.Context()); err != nil {
			t.Error(err)
		}
		stopped.Wait()
		if took := time.Since(began); took > 90*time.Second {
			t.Errorf("servers stopped after %v", took)
		}
		w.checkNoneExpired()
	})
}

// TestGuide_SingleServerIsNotShutDownUnderItsNodes: it needs a logout of all nodes
// or force.
func TestGuide_SingleServerIsNotShutDownUnderItsNodes(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		if err := w.ShutdownServer(t.Context(), "lk1", false); !is(err, gulmerr.ErrLastQuorum) {
			t.Errorf("with a node: %v", err)
		}
		if err := n1.node.Logout(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := w.ShutdownServer(t.Context(), "lk1", false); err != nil {
			t.Errorf("without: %v", err)
		}
	})
}

// TestS9_UnusedResourcesVanish: resources, locks and lockspaces.
func TestS9_UnusedResourcesVanish(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		for i := range 500 {
			if err := n1.take(fmt.Sprint("r", i), client.PR).Unlock(); err != nil {
				t.Fatal(err)
			}
		}
		w.Await(time.Minute, "the last unlock", func() bool { return w.counts().Locks == 0 })
		if c := w.counts(); c.Resources != 0 || c.Lockspaces != 1 {
			t.Errorf("left are %+v", c)
		}
		if err := n1.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		if c := w.counts(); c.Lockspaces != 0 {
			t.Errorf("left are %+v", c)
		}
	})
}
