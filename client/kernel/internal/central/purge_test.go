//go:build e2e

package central

import (
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// TestPurge_ReachesTheOtherKernel: each purge arrives once, also after a restart of either daemon, and only where orphans can be.
func TestPurge_ReachesTheOtherKernel(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		check := func(sent, want []uint32) {
			t.Helper()
			time.Sleep(time.Second)
			for _, pid := range sent {
				a.space.handle(&link{member: b.node}, &message{kind: purge, pid: pid})
			}
			var got []uint32
			for time.Sleep(time.Second); len(b.purged) > 0; {
				got = append(got, <-b.purged)
			}
			if !slices.Equal(got, want) || len(a.purged) > 0 {
				t.Errorf("purges %v arrive as %v, want %v; %d at the sender", sent, got, want, len(a.purged))
			}
		}
		check([]uint32{7}, nil)
		for _, k := range []*kernel{a, b} {
			k.lockFor(7, "kept", client.PR, flagPersistent).want(granted, client.PR)
		}
		pids := []uint32{7, 7, 0, 8}
		check(pids, pids)
		b.withoutDaemon(func() {})
		check(pids, pids)
		a.withoutDaemon(func() {})
		check(pids, pids)
	})
}

// TestPurge_SlowReceiver: a purge that has not been read is not overwritten by the next one.
func TestPurge_SlowReceiver(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		inbox, err := b.space.lockOwn(inboxNumber, inboxName(b.node), client.NL)
		if err != nil {
			t.Fatal(err)
		}
		for _, pid := range []uint32{7, 8} {
			a.space.handle(&link{member: b.node}, &message{kind: purge, pid: pid})
		}
		for _, want := range []uint32{7, 8} {
			time.Sleep(unreadLimit / 4)
			if pid, ok, err := b.space.takePurge(inbox); pid != want || !ok || err != nil {
				t.Errorf("purge for %d, %v, %v; want %d", pid, ok, err, want)
			}
			if err := inbox.Weaken(client.NL, nil); err != nil {
				t.Fatal(err)
			}
		}
	})
}
