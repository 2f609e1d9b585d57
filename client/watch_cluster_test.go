//go:build e2e

package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// follower records what WatchLeader says about the election "boss".
type follower struct {
	stop func()
	mu   sync.Mutex
	seen []client.Leader
}

func startFollower(t *testing.T, options ...client.RunOption) *follower {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	over := make(chan struct{})
	f := &follower{stop: func() { cancel(); <-over }}
	go func() {
		defer close(over)
		for leader, err := range client.WatchLeader(ctx, "boss", options...) {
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
func (f *follower) knows(t *testing.T, after time.Duration, want client.Leader) {
	t.Helper()
	time.Sleep(after)
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.seen) == 0 || f.seen[len(f.seen)-1] != want {
		t.Errorf("the watcher has seen %+v, want %+v last", f.seen, want)
	}
}

func (j *backgroundJob) asLeader(node, value string) client.Leader {
	return client.Leader{Token: j.lock.Load().Token(), Node: node, Value: value}
}

var (
	noLeader    = client.Leader{}
	unsure      = client.Leader{Unsure: true}
	underALease = client.WithLockspace("web", client.JoinOptions{Policy: client.PolicyLease, Lease: 30 * time.Second})
)

func unsureOf(l client.Leader) client.Leader {
	l.Unsure = true
	return l
}

// bystander returns the option for a follower on a machine that is no node of the cluster.
func bystander(t *testing.T, c *gulmtest.Cluster, more ...func(*client.Config)) client.RunOption {
	t.Helper()
	cfg := client.Config{Cluster: c.Config.Name, Dialer: c.Dialer("desk")}
	for _, s := range c.Config.Servers() {
		cfg.Servers = append(cfg.Servers, s.CoreAddr)
	}
	for _, change := range more {
		change(&cfg)
	}
	return client.WithConfig(cfg)
}

func TestWatchLeader_FollowsEachChange(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		space, long := client.WithLockspace("web", client.JoinOptions{}), strings.Repeat("ab\xff\x00", 128)
		f := startFollower(t, bystander(t, c), space)
		defer f.stop()
		f.knows(t, 30*time.Second, noLeader)
		first := startJob(t, "boss", jobHost(t, c, "n1"), space, client.WithAnnounce(long))
		f.knows(t, 0, first.asLeader("n1", long))
		second := startJob(t, "boss", jobHost(t, c, "n2"), space, client.WithAnnounce("n2:80"))
		f.knows(t, 15*time.Second, first.asLeader("n1", long))
		first.stop()
		f.knows(t, 0, second.asLeader("n2", "n2:80"))
		second.stop()
		f.knows(t, 0, noLeader)
		noLocksLeft(t, c)
		if f.stop(); len(f.seen) != 5 { // the last one comes with the error
			t.Errorf("the follower has seen %+v", f.seen)
		}
	})
}

func TestWatchLeader_AThousandFollowersCauseNoLogEntry(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := jobHost(t, c, "n1")
		first := startJob(t, "boss", n1, client.WithAnnounce("one"))
		second := startJob(t, "boss", n1, client.WithAnnounce("two"))
		defer second.stop()
		time.Sleep(30 * time.Second) // until the master has recorded its first look at the fence devices
		master := c.Server(c.Master())
		before := master.Status().AppliedIndex
		followers := make([]*follower, 1000)
		for i := range followers {
			followers[i] = startFollower(t, bystander(t, c, func(cfg *client.Config) {
				cfg.Dialer = c.Dialer(fmt.Sprint("desk", i))
				cfg.Servers = []string{cfg.Servers[slices.Index(c.Config.Lock.Servers, c.Master())]}
			}))
			defer followers[i].stop()
			time.Sleep(time.Millisecond)
		}
		time.Sleep(c.Config.Expiry())
		if entries := master.Status().AppliedIndex - before; entries != 0 {
			t.Errorf("following has caused %d log entries", entries)
		}
		first.stop()
		want := []client.Leader{first.asLeader("n1", "one"), second.asLeader("n1", "two")}
		for _, f := range followers {
			if f.stop(); !slices.Equal(f.seen[:len(f.seen)-1], want) {
				t.Fatalf("a follower has seen %+v", f.seen)
			}
		}
	})
}

// The follower still reaches the former master, which has the first leader in its state.
func TestWatchLeader_DoesNotBelieveADeposedMaster(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, former := jobHost(t, c, "n1"), c.Master()
		first := startJob(t, "boss", n1, client.WithAnnounce("one"))
		second := startJob(t, "boss", n1, client.WithAnnounce("two"))
		defer second.stop()
		f := startFollower(t, bystander(t, c))
		defer f.stop()
		f.knows(t, time.Second, first.asLeader("n1", "one"))
		others := slices.DeleteFunc(slices.Clone(c.Config.Lock.Servers), func(name string) bool { return name == former })
		c.Net.Partition([]string{former, "desk"}, append(others, "n1"))
		late := startFollower(t, bystander(t, c))
		defer late.stop()
		f.knows(t, c.Config.Expiry()*2/3, unsureOf(first.asLeader("n1", "one")))
		first.stop()
		late.knows(t, 10*time.Second, unsure)
		c.Net.HealAll()
		f.knows(t, 10*time.Second, second.asLeader("n1", "two"))
		late.knows(t, 0, second.asLeader("n1", "two"))
	})
}

func TestWatchLeader_MasterCutsOffAFollowerThatStopsAsking(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		master := c.Config.Servers()[slices.Index(c.Config.Lock.Servers, c.Master())].CoreAddr
		conn, err := transport.NewClient(master, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(c.Dialer("desk")))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		stream, err := gulmv1.NewLeaderServiceClient(conn).Watch(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for question := uint64(1); question <= 3; question++ {
			_ = stream.Send(&gulmv1.LeaderRequest{Lockspace: []byte(client.DefaultLockspace), Name: []byte("boss")}) // Recv returns the reason of a failure
			if reply, err := stream.Recv(); reply.GetAnswered() != question {
				t.Fatalf("question %d: %v, %v", question, reply, err)
			}
			time.Sleep(c.Config.Expiry() / 2)
		}
		if _, err := stream.Recv(); !errors.Is(gulmerr.FromStatus(err), gulmerr.ErrUnavailable) {
			t.Errorf("the stream has ended with %v", err)
		}
	})
}

// The servers forget that the first leader has ended, and that the second has begun.
func TestWatchLeader_ShowsNoEndedLeaderAfterLogLoss(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		first := startJob(t, "boss", jobHost(t, c, "n1"), client.WithAnnounce("one"))
		second := startJob(t, "boss", jobHost(t, c, "n2"), client.WithAnnounce("two"))
		defer second.stop()
		f := startFollower(t, bystander(t, c))
		defer f.stop()
		c.LoseEntries(first.stop)
		late := startFollower(t, bystander(t, c))
		defer late.stop()
		f.knows(t, 5*time.Second, unsureOf(second.asLeader("n2", "two")))
		time.Sleep(time.Minute)
		f.stop()
		late.stop()
		if slices.Contains(slices.Concat(f.seen[1:], late.seen), first.asLeader("n1", "one")) {
			t.Errorf("the followers have seen %+v and %+v", f.seen, late.seen)
		}
	})
}

func TestWatchLeader_IsUnsureWhileAFencedLeadersLockIsRetained(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		manual := client.WithLockspace("web", client.JoinOptions{Policy: client.PolicyManual})
		first := startJob(t, "boss", jobHost(t, c, "n1"), manual, client.WithAnnounce("one"))
		defer first.stop()
		f := startFollower(t, bystander(t, c), client.WithLockspace("web", client.JoinOptions{}))
		defer f.stop()
		f.knows(t, time.Second, first.asLeader("n1", "one"))
		c.Net.Partition([]string{"n1"}, c.Config.Lock.Servers)
		f.knows(t, time.Minute, unsureOf(first.asLeader("n1", "one")))
	})
}

func TestWatchLeader_KeepsTheValueThroughAnOutage(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		leader := startJob(t, "boss", jobHost(t, c, "n1"), client.WithAnnounce("one\xff"))
		defer leader.stop()
		f := startFollower(t, bystander(t, c))
		defer f.stop()
		time.Sleep(time.Second)
		c.Blackout(20*time.Second, 0)
		want := leader.asLeader("n1", "one\xff")
		f.knows(t, 20*time.Second, want)
		if f.stop(); !slices.Equal(f.seen, []client.Leader{want, unsureOf(want), want, unsureOf(want)}) {
			t.Errorf("the follower has seen %+v", f.seen)
		}
	})
}

func TestWatchLeader_IsUnsureWhileTheLeadersNodeHasFailed(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		first := startJob(t, "boss", jobHost(t, c, "n1"), underALease, client.WithAnnounce("one"))
		defer first.stop()
		second := startJob(t, "boss", jobHost(t, c, "n2"), underALease, client.WithAnnounce("two"))
		defer second.stop()
		f := startFollower(t, jobHost(t, c, "n3"), client.WithLockspace("web", client.JoinOptions{}))
		defer f.stop()
		f.knows(t, time.Second, first.asLeader("n1", "one"))
		c.Net.Partition([]string{"n1"}, c.Config.Lock.Servers)
		c.Power.Set("n1", fencetest.Behaviour{Hang: true})
		f.knows(t, c.Config.Expiry()*3/2, unsureOf(first.asLeader("n1", "one")))
		c.Await(time.Minute, "the next leader", func() bool { return second.lock.Load() != nil })
		f.knows(t, 2*time.Second, second.asLeader("n2", "two"))
	})
}

func TestWatchLeader_CutOffWatcherIsUnsureAndDelaysNothing(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := jobHost(t, c, "n1")
		first := startJob(t, "boss", n1, client.WithAnnounce("one"))
		second := startJob(t, "boss", n1, client.WithAnnounce("two"))
		defer second.stop()
		f := startFollower(t, jobHost(t, c, "n2"))
		defer f.stop()
		f.knows(t, time.Second, first.asLeader("n1", "one"))
		c.Net.Partition([]string{"n2"}, c.Config.Lock.Servers)
		first.stop()
		next := second.asLeader("n1", "two")
		f.knows(t, c.Config.Expiry()*2/3-time.Second, unsureOf(first.asLeader("n1", "one")))
		c.Net.HealAll()
		f.knows(t, 3*time.Second, next)
	})
}

func TestWatchLeader_KnowsOnlyAHolderThatHasAnnounced(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := jobHost(t, c, "n1")
		first := startJob(t, "boss", n1, client.WithAnnounce("one"))
		defer first.stop()
		defer startJob(t, "boss", n1).stop()
		f := startFollower(t, n1)
		defer f.stop()
		f.knows(t, time.Second, first.asLeader("n1", "one"))
		if err := first.lock.Load().Unlock(); err != nil {
			t.Error(err)
		}
		f.knows(t, 100*time.Millisecond, noLeader)
	})
}

func TestStandbys_AreToldFromOtherWaiters(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := jobHost(t, c, "n1")
		var candidate sync.WaitGroup
		defer candidate.Wait()
		defer startJob(t, "boss", n1, client.WithAnnounce("one")).stop()
		defer startFollower(t, n1).stop()
		candidate.Go(func() { _ = client.Lead(t.Context(), "boss", func(context.Context, uint64) error { return nil }, n1) })
		defer startJob(t, "boss", n1, client.WithAnnounce("two")).stop()
		defer startJob(t, "boss", n1).stop()
		counts := map[bool]int{}
		c.Server(c.Master()).View(func(s *servertest.State) {
			s.Locks().WalkQueued(func(q servertest.LockQueuedRequests) { counts[q.Standby] += q.Count })
		})
		if counts[true] != 2 || counts[false] != 1 {
			t.Errorf("%d standbys and %d other waiters, want 2 and 1", counts[true], counts[false])
		}
	})
}

func TestWatchLeader_AsksRarelyBeyondTheLimit(t *testing.T) {
	const share, perConnection = 8192, 64 // of watches, for one caller
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		master := c.Config.Servers()[slices.Index(c.Config.Lock.Servers, c.Master())].CoreAddr
		others, leave := context.WithCancel(t.Context())
		defer leave()
		for range share / perConnection {
			conn, err := transport.NewClient(master, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(c.Dialer("desk")))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			for range perConnection {
				if _, err := gulmv1.NewLeaderServiceClient(conn).Watch(others); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(200 * time.Millisecond) // calls have a rate limit too
		}

		var dials atomic.Int64
		f := startFollower(t, bystander(t, c, func(cfg *client.Config) {
			cfg.Dialer = func(ctx context.Context, address string) (net.Conn, error) {
				if address == master {
					dials.Add(1)
				}
				return c.Dialer("desk")(ctx, address)
			}
		}))
		defer f.stop()
		f.knows(t, time.Minute, unsure)
		if n := dials.Load(); n > 15 {
			t.Errorf("%d attempts in a minute", n)
		}
		leave()
		f.knows(t, 31*time.Second, noLeader)
	})
}
