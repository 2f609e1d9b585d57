//go:build e2e

package session_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client/internal/session"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// follower records what WatchLeader says about the election "boss".
type follower struct {
	stop func()
	mu   sync.Mutex
	seen []session.Leader
}

func startFollower(t *testing.T, options ...session.RunOption) *follower {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	over := make(chan struct{})
	f := &follower{stop: func() { cancel(); <-over }}
	go func() {
		defer close(over)
		for leader, err := range session.WatchLeader(ctx, "boss", options...) {
			if err != nil && !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
			f.mu.Lock()
			f.seen = append(f.seen, leader)
			f.mu.Unlock()
		}
	}()
	return f
}

// knows checks the newest result after some time.
func (f *follower) knows(t *testing.T, after time.Duration, want session.Leader) {
	t.Helper()
	time.Sleep(after)
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.seen) == 0 || f.seen[len(f.seen)-1] != want {
		t.Errorf("the watcher has seen %+v, want %+v last", f.seen, want)
	}
}

func (j *backgroundJob) asLeader(node, value string) session.Leader {
	return session.Leader{Token: j.lock.Load().Token(), Node: node, Value: value}
}

var (
	noLeader    = session.Leader{}
	unsure      = session.Leader{Unsure: true}
	underALease = session.WithLockspace("web", session.JoinOptions{Policy: session.PolicyLease, Lease: 30 * time.Second})
)

func TestWatchLeader_FollowsEachChange(t *testing.T) {
	for _, blockLen := range []int{0, 1, 255} {
		inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
			space, long := session.WithLockspace("web", session.JoinOptions{ValueLen: blockLen}), strings.Repeat("abc\x00", 128)
			n3 := jobHost(t, c, "n3")
			f := startFollower(t, n3, space)
			defer f.stop()
			f.knows(t, 30*time.Second, noLeader)
			first := startJob(t, "boss", jobHost(t, c, "n1"), space, session.WithAnnounce(long))
			second := startJob(t, "boss", jobHost(t, c, "n2"), space, session.WithAnnounce("n2:80"))
			time.Sleep(15 * time.Second)
			f.knows(t, 0, first.asLeader("n1", long))
			first.stop()
			f.knows(t, 500*time.Millisecond, second.asLeader("n2", "n2:80"))
			second.stop()
			f.knows(t, 0, noLeader)
			noLocksLeft(t, c)
			time.Sleep(5 * time.Second)
			if err := session.RunLocked(t.Context(), "boss", noWork, n3, underALease); err != nil {
				t.Errorf("the watcher keeps the lockspace: %v", err)
			}
			if f.stop(); slices.Index(f.seen, unsure) != len(f.seen)-1 {
				t.Errorf("unsure in a healthy cluster: %+v", f.seen)
			}
		})
	}
}

// The write of an announcement is on its way when the server loses power. Sent again, that request only invalidates the block.
func TestWatchLeader_SeesAnAnnouncementWhoseWriteWasLost(t *testing.T) {
	var cluster atomic.Pointer[gulmtest.Cluster]
	var once sync.Once
	cutOff := func(_ string, _ bool, command servertest.StateCommand) {
		batch, ok := command.(*servertest.StateBatch)
		if ok && slices.ContainsFunc(batch.Groups[0].Requests, func(r servertest.StateRequest) bool { return r.Flags&servertest.LockValBlk != 0 }) {
			once.Do(func() { cluster.Load().Net.CutOneWay("n1", "lk1") }) // the grant of the first part still arrives
		}
	}
	options := gulmtest.ClusterOptions{Servers: 1, Nodes: 1, HeartbeatRate: time.Second, OnStore: cutOff}
	inClusterWith(t, options, func(t *testing.T, c *gulmtest.Cluster) {
		cluster.Store(c)
		n1 := jobHost(t, c, "n1")
		leader := startJob(t, "boss", n1, session.WithAnnounce("n1:80"))
		defer leader.stop()
		c.Blackout(0, 0)
		c.Net.HealAll()
		time.Sleep(20 * time.Second)
		if leader.lock.Load() == nil {
			t.Fatal("the job has not started")
		}
		f := startFollower(t, n1)
		defer f.stop()
		f.knows(t, time.Second, leader.asLeader("n1", "n1:80"))
	})
}

func TestWatchLeader_IsUnsureWhileTheLeadersNodeHasFailed(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		first := startJob(t, "boss", jobHost(t, c, "n1"), underALease, session.WithAnnounce("one"))
		defer first.stop()
		second := startJob(t, "boss", jobHost(t, c, "n2"), underALease, session.WithAnnounce("two"))
		defer second.stop()
		f := startFollower(t, jobHost(t, c, "n3"), underALease)
		defer f.stop()
		f.knows(t, time.Second, first.asLeader("n1", "one"))
		c.Net.Partition([]string{"n1"}, c.Config.Lock.Servers)
		c.Power.Set("n1", fencetest.Behaviour{Hang: true})
		f.knows(t, c.Config.Expiry()*3/2, unsure)
		c.Await(time.Minute, "the next leader", func() bool { return second.lock.Load() != nil })
		f.knows(t, 2*time.Second, second.asLeader("n2", "two"))
	})
}

func TestWatchLeader_CutOffWatcherIsUnsureAndDelaysNothing(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := jobHost(t, c, "n1")
		first := startJob(t, "boss", n1, session.WithAnnounce("one"))
		second := startJob(t, "boss", n1, session.WithAnnounce("two"))
		defer second.stop()
		f := startFollower(t, jobHost(t, c, "n2"))
		defer f.stop()
		f.knows(t, time.Second, first.asLeader("n1", "one"))
		c.Net.Partition([]string{"n2"}, c.Config.Lock.Servers)
		first.stop()
		next := second.asLeader("n1", "two")
		f.knows(t, c.Config.Expiry()*2/3-time.Second, unsure)
		c.Net.HealAll()
		f.knows(t, 3*time.Second, next)
	})
}

func TestWatchLeader_KnowsOnlyAHolderThatHasAnnounced(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := jobHost(t, c, "n1")
		first := startJob(t, "boss", n1, session.WithAnnounce("one"))
		defer first.stop()
		defer startJob(t, "boss", n1).stop()
		f := startFollower(t, n1)
		defer f.stop()
		f.knows(t, time.Second, first.asLeader("n1", "one"))
		if err := first.lock.Load().Unlock(); err != nil {
			t.Error(err)
		}
		f.knows(t, c.Config.Expiry()/3, noLeader)
	})
}

func TestWatchLeader_WithTheWrongPolicyShutsNoCandidateOut(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := jobHost(t, c, "n1")
		var leader *backgroundJob
		var last error
		for _, last = range session.WatchLeader(t.Context(), "boss", n1, session.WithLockspace("web", session.JoinOptions{})) {
			if leader == nil {
				leader = startJob(t, "boss", n1, underALease, session.WithAnnounce("one"))
			}
			if leader.lock.Load() == nil {
				break
			}
		}
		if leader.stop(); !errors.Is(last, gulmerr.ErrPolicy) {
			t.Errorf("the watcher has ended with %v", last)
		}
	})
}

func TestStandbysAndWatchers_AreToldFromOtherWaiters(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := jobHost(t, c, "n1")
		var candidate sync.WaitGroup
		defer candidate.Wait()
		defer startJob(t, "boss", n1, session.WithAnnounce("one")).stop()
		defer startFollower(t, n1).stop()
		candidate.Go(func() { _ = session.Lead(t.Context(), "boss", func(context.Context, uint64) error { return nil }, n1) })
		defer startJob(t, "boss", n1, session.WithAnnounce("two")).stop()
		defer startJob(t, "boss", n1).stop()
		counts := map[bool]int{}
		c.Server(c.Master()).View(func(s *servertest.State) {
			s.Locks().WalkQueued(func(q servertest.LockQueuedRequests) { counts[q.Standby] += q.Count })
		})
		if counts[true] != 3 || counts[false] != 1 {
			t.Errorf("%d standbys and %d other waiters, want 3 and 1", counts[true], counts[false])
		}
	})
}
