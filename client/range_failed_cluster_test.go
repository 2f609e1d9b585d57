//go:build e2e

package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

// failRange makes a call that must fail near its deadline.
func (u *user) failRange(call func(context.Context) (uint64, error)) {
	u.t.Helper()
	ctx, cancel := context.WithTimeout(u.t.Context(), 100*time.Millisecond)
	defer cancel()
	began := time.Now()
	_, err := call(ctx)
	if took := time.Since(began); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, client.ErrDemoted) || took > 250*time.Millisecond {
		u.t.Errorf("after %v: %v", took, err)
	}
}

func (u *user) failLock(r client.Range) {
	u.t.Helper()
	u.failRange(func(ctx context.Context) (uint64, error) { return u.ls.RangeLock(ctx, "f", r) })
}

// wantRanges checks all ranges and flock locks of the file "f", once the cluster is at rest.
func (u *user) wantRanges(want string) {
	u.t.Helper()
	time.Sleep(10 * time.Second)
	ranges, err := u.ls.RangeTest(u.t.Context(), "f", client.Range{Owner: 99, End: client.MaxOffset, Kind: client.RangeWrite})
	u.must(err)
	flocks, err := u.ls.FlockTest(u.t.Context(), "f", 99, client.RangeWrite)
	u.must(err)
	if got := fmt.Sprint(append(ranges, flocks...)); got != want {
		u.t.Errorf("held: %s, want %s", got, want)
	}
}

// duringOutage calls f while the only lock server is away, and n1 has not noticed yet: its requests are sent, and applied afterwards.
func duringOutage(c *gulmtest.Cluster, f func()) {
	c.Net.Partition([]string{"n1"}, []string{"lk1"})
	c.KillServer("lk1")
	f()
	c.Net.HealAll()
	c.StartAll()
}

func withOneServer(t *testing.T, test func(c *gulmtest.Cluster, n1 *user)) {
	inClusterWith(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, c *gulmtest.Cluster) { test(c, boot(t, c, "n1")) })
}

func TestFailedRange_LeavesWhatWasHeld(t *testing.T) {
	const read, write = client.RangeRead, client.RangeWrite
	all := at(0, 99, write)
	for name, tc := range map[string]struct {
		before []client.Range
		// then follows the failed request for all, before its answer.
		then func(*user)
		want string
	}{
		"nothing": {want: "[]"},
		"parts":   {before: []client.Range{at(10, 19, read), at(90, 120, write)}, want: "[10-19 read 90-120 write]"},
		"all":     {before: []client.Range{all}, want: "[0-99 write]"},
		"more failures": {before: []client.Range{at(10, 19, read)}, want: "[10-19 read]", then: func(u *user) {
			u.failLock(at(50, 150, read))
			u.failRange(func(ctx context.Context) (uint64, error) { return u.ls.TryRangeLock(ctx, "f", all) })
		}},
		"retry":      {want: "[0-99 write]", then: func(u *user) { go u.lockRange("f", all) }},
		"later lock": {want: "[50-150 read]", then: func(u *user) { go u.lockRange("f", at(50, 150, read)) }},
		"later unlock": {before: []client.Range{at(10, 29, read)}, want: "[20-29 read]", then: func(u *user) {
			u.failRange(func(ctx context.Context) (uint64, error) {
				<-ctx.Done()
				return 0, u.ls.RangeUnlock(ctx, "f", at(0, 19, read))
			})
		}},
		"later close": {before: []client.Range{at(10, 29, read)}, want: "[]", then: func(u *user) {
			u.failRange(func(ctx context.Context) (uint64, error) {
				<-ctx.Done()
				return 0, u.ls.RangeCloseAll(ctx, 1)
			})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withOneServer(t, func(c *gulmtest.Cluster, n1 *user) {
				for _, r := range tc.before {
					n1.lockRange("f", r)
				}
				duringOutage(c, func() {
					n1.failLock(all)
					if tc.then != nil {
						tc.then(n1)
					}
				})
				n1.wantRanges(tc.want)
			})
		})
	}
}

func TestFailedRange_Flock(t *testing.T) {
	withOneServer(t, func(c *gulmtest.Cluster, n1 *user) {
		fail := func(kind client.RangeKind, want string) {
			duringOutage(c, func() {
				n1.failRange(func(ctx context.Context) (uint64, error) { return n1.ls.Flock(ctx, "f", 1, kind) })
			})
			n1.wantRanges(want)
		}
		fail(client.RangeWrite, "[]")
		_, err := n1.ls.Flock(n1.t.Context(), "f", 1, client.RangeRead)
		n1.must(err)
		fail(client.RangeRead, "[0- read]")
		fail(client.RangeWrite, "[]") // a change of the kind unlocks first
	})
}

// A downgrade cannot be undone, so it succeeds after its deadline, or says what it may have cost.
func TestFailedRange_DowngradeIsNeverSilent(t *testing.T) {
	withOneServer(t, func(c *gulmtest.Cluster, n1 *user) {
		downgrade := func(r client.Range, outage time.Duration) error {
			ctx, cancel := context.WithTimeout(n1.t.Context(), 100*time.Millisecond)
			defer cancel()
			var result <-chan error
			duringOutage(c, func() {
				result = inBackground(func() error { _, err := n1.ls.RangeLock(ctx, "f", r); return err })
				time.Sleep(outage)
			})
			return <-result
		}
		n1.lockRange("f", at(0, 29, client.RangeWrite))
		n1.must(downgrade(at(0, 9, client.RangeRead), 300*time.Millisecond))
		n1.wantRanges("[0-9 read 10-29 write]")
		err := downgrade(at(20, 99, client.RangeRead), n1.node.Expiry())
		wantIs(n1.t, err, client.ErrLost)
		wantIs(n1.t, err, client.ErrDemoted)
		n1.wantRanges("[0-9 read 10-19 write 20-29 read]")
	})
}

func TestFailedRange_DelegatedFile(t *testing.T) {
	withOneServer(t, func(c *gulmtest.Cluster, n1 *user) {
		n1 = n1.withFiles(true)
		n1.lockRange("f", at(10, 19, client.RangeRead))
		duringOutage(c, func() {
			time.Sleep(n1.node.Expiry())
			n1.failLock(at(0, 99, client.RangeWrite))
		})
		n1.wantRanges("[10-19 read]")

		boot(n1.t, c, "n2").withFiles(false).wantRanges("[10-19 read]") // now the servers have the file
		duringOutage(c, func() { n1.failLock(at(0, 99, client.RangeWrite)) })
		n1.wantRanges("[10-19 read]")
	})
}

func TestFailedRange_LeaveFollows(t *testing.T) {
	withOneServer(t, func(c *gulmtest.Cluster, n1 *user) {
		duringOutage(c, func() { n1.failLock(at(0, 9, client.RangeWrite)) })
		n1.must(n1.ls.Leave(n1.t.Context()))
	})
}

// The servers reject a downgrade while another session asks for the file's delegation.
func TestFailedRange_UndoIsRepeated(t *testing.T) {
	withOneServer(t, func(c *gulmtest.Cluster, n1 *user) {
		n2 := boot(n1.t, c, "n2")
		n1.lockRange("f", at(0, 9, client.RangeRead))
		c.Net.CutOneWay("lk1", "n1")
		n1.failLock(at(0, 9, client.RangeWrite))
		delegation := n2.take(ranges.Delegation("f"), client.EX, client.EX, 0)
		c.Net.HealAll()
		time.Sleep(3 * time.Second)
		n2.must(delegation.Unlock())
		n1.wantRanges("[0-9 read]")
	})
}

func TestFailedRange_KeepsThoseOfAnEarlierDaemon(t *testing.T) {
	withRestartable(t, func(t *testing.T, d *restartable) {
		held := at(0, 9, client.RangeWrite)
		d.lockRange("f", held)
		d.restart()
		d.c.Net.CutOneWay(d.c.Master(), "n1")
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		result := inBackground(func() error { _, err := d.ls.TryRangeLock(ctx, "f", held); return err })
		time.Sleep(50 * time.Millisecond)
		d.c.Blackout(d.node.Expiry(), 0)
		d.c.Net.HealAll()
		err := <-result
		d.wantRanges("[0-9 write]")
		wantIs(t, err, client.ErrLost)
	})
}
