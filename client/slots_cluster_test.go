//go:build e2e

package client_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// jobHost boots a node, and returns the option with which jobs log in there.
func jobHost(t *testing.T, c *gulmtest.Cluster, name string) client.RunOption {
	t.Helper()
	var option client.RunOption
	boot(t, c, name, func(cfg *client.Config) { option = client.WithConfig(*cfg) })
	return option
}

// backgroundJob is a call of RunLocked whose function runs until it is stopped.
type backgroundJob struct {
	lock atomic.Pointer[client.Lock]
	slot atomic.Int32
	stop func()
}

// startJob returns when the job runs or waits.
func startJob(t *testing.T, name string, options ...client.RunOption) *backgroundJob {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	over := make(chan struct{})
	j := &backgroundJob{stop: func() { cancel(); <-over; time.Sleep(100 * time.Millisecond) }}
	go func() {
		defer close(over)
		_ = client.RunLocked(ctx, name, func(running context.Context) error {
			j.lock.Store(client.LockFrom(running))
			j.slot.Store(int32(client.SlotFrom(running)))
			<-ctx.Done()
			return nil
		}, options...)
	}()
	time.Sleep(100 * time.Millisecond)
	return j
}

func (j *backgroundJob) wantSlot(t *testing.T, want int32) {
	t.Helper()
	if got := j.slot.Load(); got != want {
		t.Errorf("the job has slot %d, want %d", got, want)
	}
}

func countLocks(c *gulmtest.Cluster) (n int) {
	c.Server(c.Master()).View(func(s *servertest.State) { n = s.Locks().Counts().Locks })
	return n
}

func noWork(context.Context) error { return nil }

func TestSlots_WaitersStartInOrderWithoutPolling(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		hosts := []client.RunOption{jobHost(t, c, "n1"), jobHost(t, c, "n2")}
		var jobs []*backgroundJob
		for i := range 7 {
			jobs = append(jobs, startJob(t, "backup", hosts[i%2], client.WithSlots(3)))
			defer jobs[i].stop()
		}
		want := func(slots ...int32) {
			t.Helper()
			for i, slot := range slots {
				jobs[i].wantSlot(t, slot)
			}
		}
		time.Sleep(10 * time.Second)
		before := c.Server(c.Master()).Status().AppliedIndex
		time.Sleep(20 * time.Second)
		if entries := c.Server(c.Master()).Status().AppliedIndex - before; entries != 0 {
			t.Errorf("waiting has caused %d log entries", entries)
		}
		want(1, 2, 3, 0, 0, 0, 0)
		jobs[1].stop()
		want(1, 2, 3, 2, 0, 0, 0)
		c.KillServer(c.Master())
		time.Sleep(5 * time.Second)
		jobs[4].stop()
		jobs[2].stop()
		jobs[0].stop()
		want(1, 2, 3, 2, 0, 3, 1)
		if n := countLocks(c); n != 3 {
			t.Errorf("three jobs have %d locks", n)
		}
	})
}

// The fence frees all slots in one log entry, so the first waiter is granted all of them.
func TestSlots_OfAFailedNodeMoveAfterItsFence(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		const slots = 8
		n1, n2 := jobHost(t, c, "n1"), jobHost(t, c, "n2")
		for range slots {
			defer startJob(t, "backup", n1, client.WithSlots(slots)).stop()
		}
		var waiters []*backgroundJob
		for i := range slots {
			waiters = append(waiters, startJob(t, "backup", n2, client.WithSlots(slots)))
			defer waiters[i].stop()
		}
		c.Net.Partition([]string{"n1"}, c.Config.Lock.Servers)
		c.Await(time.Minute, "a free slot", func() bool { return waiters[0].slot.Load() != 0 })
		if len(c.Power.CallsFor("n1")) == 0 {
			t.Error("a slot has moved without a fence")
		}
		time.Sleep(time.Second)
		taken := map[int32]bool{}
		for _, j := range waiters {
			taken[j.slot.Load()] = true
		}
		if taken[0] || len(taken) != slots || countLocks(c) != slots {
			t.Errorf("slots %v, %d locks", taken, countLocks(c))
		}
	})
}

func TestSlots_TheLargestNumberBoundsTheJobs(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := jobHost(t, c, "n1")
		plain := startJob(t, "backup", n1)
		defer plain.stop()
		plain.wantSlot(t, 0)
		for _, step := range []struct{ slots, want int32 }{{2, 2}, {2, 0}, {3, 3}, {3, 0}, {1, 0}} {
			j := startJob(t, "backup", n1, client.WithSlots(int(step.slots)))
			defer j.stop()
			j.wantSlot(t, step.want)
		}
		for wait, want := range map[time.Duration]error{0: client.ErrTryFailed, time.Second: client.ErrTimedOut} {
			err := client.RunLocked(t.Context(), "backup", noWork, n1, client.WithSlots(3), client.WithWait(wait))
			if !errors.Is(err, want) || !strings.Contains(err.Error(), "held by node n1 (sim)") {
				t.Errorf("after %v: %v", wait, err)
			}
		}
	})
}

func TestSlots_JobsThatStartTogetherEachFindOne(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, results := jobHost(t, c, "n1"), make(chan error)
		c.Net.SetDelay("n1", c.Master(), 10*time.Millisecond, 0)
		work := func(context.Context) error { time.Sleep(time.Second); return nil }
		for range 4 {
			go func() {
				results <- client.RunLocked(t.Context(), "backup", work, n1, client.WithSlots(3), client.WithWait(0))
			}()
		}
		for _, want := range []error{client.ErrTryFailed, nil, nil, nil} {
			if err := <-results; !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	})
}

func TestSlots_AJobStartsWithOneSlotAndGetsNoSecond(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := jobHost(t, c, "n1")
		defer startJob(t, "backup", n1).stop()
		time.AfterFunc(time.Second, startJob(t, "backup", n1, client.WithSlots(2)).stop)
		c.Net.SetDelay("n1", c.Master(), 10*time.Millisecond, 0)
		err := client.RunLocked(t.Context(), "backup", func(ctx context.Context) error {
			if n := countLocks(c); n != 2 {
				t.Errorf("two jobs have %d locks and requests", n)
			}
			if err := client.RunLocked(ctx, "backup", noWork, n1, client.WithSlots(3)); !errors.Is(err, client.ErrDeadlock) {
				t.Errorf("a second slot: %v", err)
			}
			return client.RunLocked(ctx, "other", noWork, n1, client.WithSlots(3))
		}, n1, client.WithSlots(2))
		if err != nil {
			t.Error(err)
		}
	})
}

func TestRunLocked_ChecksSlotsAndAnnouncements(t *testing.T) {
	type options = []client.RunOption
	two, announce, longest := client.WithSlots(2), client.WithAnnounce("a"), strings.Repeat("x", names.MaxJobName)
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := jobHost(t, c, "n1")
		for i, test := range []struct {
			name    string
			options options
			want    string
		}{
			{"a", options{client.WithSlots(100), client.WithMinHold(time.Second)}, ""},
			{"a", options{client.WithSlots(101)}, "want 1 to 100"},
			{"a", options{client.WithSlots(0)}, "want 1 to 100"},
			{"a", options{two, announce}, "one leader"},
			{"a", options{two, client.WithMode(client.PR)}, "mode EX"},
			{"a", options{client.WithSlots(1), client.WithMode(client.PR)}, ""},
			{"a", options{two, client.WithConfig(client.Config{OnEnd: client.KeepLocks})}, "KeepLocks"},
			{"a", options{announce, client.WithMinHold(time.Second)}, "minimum hold"},
			{"a", options{client.WithAnnounce("")}, "want 1 to 512"},
			{"a", options{client.WithAnnounce(strings.Repeat("x", 513))}, "want 1 to 512"},
			{longest, options{announce}, ""},
			{longest + "x", options{two}, "want 1 to 190"},
			{longest + "x", nil, ""},
			{"", options{two}, "want 1 to 190"},
			{"a\x00b", options{two}, ""},
			{names.Slots("a", 2)[1], nil, "reserved"},
			{names.Slots("a", 2)[1], options{two}, "reserved"},
		} {
			err := client.RunLocked(t.Context(), test.name, noWork, append(options{n1}, test.options...)...)
			rejected := errors.Is(err, client.ErrInvalid) && strings.Contains(err.Error(), test.want)
			if test.want == "" && err != nil || test.want != "" && !rejected {
				t.Errorf("case %d: got %v, want %q", i, err, test.want)
			}
		}
		if err := client.Lead(t.Context(), "a", nil, n1, two); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("Lead with slots: %v", err)
		}
	})
}

func TestRunLocked_StartsNoJobBeforeItsOtherRequestsAreAnswered(t *testing.T) {
	for op, option := range map[servertest.StateOp]client.RunOption{servertest.StateOpCancel: client.WithSlots(2)} {
		var cluster atomic.Pointer[gulmtest.Cluster]
		cutOff := func(_ string, _ bool, command servertest.StateCommand) {
			batch, ok := command.(*servertest.StateBatch)
			if ok && slices.ContainsFunc(batch.Groups[0].Requests, func(r servertest.StateRequest) bool { return r.Op == op }) {
				cluster.Load().Net.Partition([]string{"n2"}, cluster.Load().Config.Lock.Servers)
			}
		}
		inClusterWith(t, gulmtest.ClusterOptions{AllowedMisses: 100, OnStore: cutOff}, func(t *testing.T, c *gulmtest.Cluster) {
			cluster.Store(c)
			n1, n2 := jobHost(t, c, "n1"), jobHost(t, c, "n2")
			time.AfterFunc(time.Second, startJob(t, "backup", n1).stop)
			defer startJob(t, "backup", n1, client.WithSlots(2)).stop()
			err := client.RunLocked(t.Context(), "backup", func(context.Context) error {
				t.Errorf("the job runs without an answer to request %v", op)
				return nil
			}, n2, option, client.WithWait(5*time.Second))
			if !errors.Is(err, client.ErrUnavailable) {
				t.Errorf("request %v: %v", op, err)
			}
		})
	}
}

func TestSlots_ReachTheEnvironmentOfACommand(t *testing.T) {
	t.Setenv(client.SlotVariable, "of another job")
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		err := client.RunLocked(t.Context(), "backup", func(ctx context.Context) error {
			got := slices.DeleteFunc(client.Command(ctx, "true").Env, func(v string) bool { return !strings.HasPrefix(v, client.SlotVariable+"=") })
			if !slices.Equal(got, []string{client.SlotVariable + "=1"}) {
				t.Errorf("%q", got)
			}
			return nil
		}, jobHost(t, c, "n1"), client.WithSlots(2))
		if err != nil {
			t.Error(err)
		}
	})
}
