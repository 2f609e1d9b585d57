//go:build e2e

package central

import (
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

func TestUnlock_NotHeldWhileItsNumberIsAwaited(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, _ *kernel) {
		old := a.holdIn("old", client.NL)
		a.holdIn(nameOfInode(1, 1), client.PR)
		slowCommits(c)
		a.hold("the master learns how long a commit takes")
		began := time.Now()
		old.release()
		a.holdIn(nameOfInode(1, 2), client.PR)
		if took := time.Since(began); took < commit || took > commit+5*time.Millisecond {
			t.Errorf("granted after %v, a commit takes %v", took, commit)
		}
	})
}

func TestUnlock_AnsweredAtOnceUnlessItCanBeObserved(t *testing.T) {
	for name, c := range map[string]struct {
		resource, value string
		pid             uint32
		waits           bool
	}{
		"inode":       {resource: ocfs2Lock(2)},
		"open lock":   {resource: ocfs2Lock(1)},
		"write":       {resource: ocfs2Lock(2), value: "new", waits: true},
		"flock":       {resource: "F" + ocfs2Lock(2)[1:], waits: true},
		"application": {resource: ocfs2Lock(3), pid: 7, waits: true},
		"no inode":    {resource: "other", waits: true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, cluster *gulmtest.Cluster, a, b *kernel) {
				x := a.lockFor(c.pid, c.resource, client.EX, flagValue)
				x.want(granted, client.EX)
				y := b.holdIn(x.name, client.NL)
				if c.value != "" {
					x.fill(c.value)
				}
				slowCommits(cluster)
				began := time.Now()
				x.release()
				if took := time.Since(began); (took >= commit) != c.waits {
					t.Errorf("answered after %v, a commit takes %v", took, commit)
				}
				y.convert(client.EX, flagNoQueue|flagValue)
				y.want(granted, client.EX)
				y.wantValue(c.value)
			})
		})
	}
}

// Two readers give up an inode as OCFS2 does when a third node deletes it. The later turns have deferred releases.
func TestUnlock_ReadersShareOneCommit(t *testing.T) {
	runNodes(t, gulmtest.ClusterOptions{Servers: 3, Nodes: 3}, func(t *testing.T, c *gulmtest.Cluster, all []*kernel) {
		const inodes = promptReleases + 8
		var entries, opens [3][inodes]*lkb
		for node, k := range all {
			for i := range inodes {
				entries[node][i], opens[node][i] = k.holdIn(ocfs2Lock(4*i), client.PR), k.holdIn(ocfs2Lock(4*i+1), client.PR)
			}
		}
		all[0].hold(ocfs2Lock(2)) // recalls the range
		slowCommits(c)
		all[0].hold("the master learns how long a commit takes")
		var slow []int
		for i := range inodes {
			began := time.Now()
			entries[0][i].convert(client.EX, 0)
			for node := 1; node <= 2; node++ {
				<-entries[node][i].wanted
				opens[node][i].release()
				entries[node][i].release()
				time.Sleep(time.Millisecond)
			}
			entries[0][i].want(granted, client.EX)
			opens[0][i].convert(client.EX, flagNoQueue)
			opens[0][i].want(granted, client.EX)
			if time.Since(began) >= 3*commit {
				slow = append(slow, i)
			}
		}
		if len(slow) > 4 { // the writer also asks for the delegation now and then
			t.Errorf("inodes %v have taken more than one commit for each of the two locks", slow)
		}
	})
}

// The kernel waits for a release that follows the write of a value block, so the master must not hold it.
func TestRelease_NotHeldBehindAWrite(t *testing.T) {
	for name, c := range map[string]struct {
		then  func(*lkb)
		limit time.Duration
	}{
		"unlock":     {(*lkb).release, 2 * commit},
		"conversion": {func(x *lkb) { x.change(client.EX, 0) }, 3 * commit},
		"later":      {func(x *lkb) { time.Sleep(2 * time.Millisecond); x.change(client.EX, 0) }, 3 * commit},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, cluster *gulmtest.Cluster, a, b *kernel) {
				x := a.lock(ocfs2Lock(2), client.EX, flagValue)
				x.want(granted, client.EX)
				b.holdIn(x.name, client.NL)
				slowCommits(cluster)
				a.hold("the master learns how long a commit takes")
				began := time.Now()
				x.fill("new")
				x.change(client.PR, flagValue)
				time.Sleep(commit - time.Millisecond)
				x.change(client.NL, 0)
				c.then(x)
				if took := time.Since(began); took > c.limit+5*time.Millisecond {
					t.Errorf("answered after %v, a commit takes %v", took, commit)
				}
			})
		})
	}
}

// GFS2 creates the next file while the iopen lock of a deleted one is being unlocked.
func TestUnlock_OfDeletedInodeDelaysNoLocalLock(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		a.hold(nameOfInode(1, 1<<20))
		var deleted []*lkb
		for inode := range uint64(promptReleases + 2) {
			b.holdIn(nameOfInode(0, inode), client.NL)
			x := a.holdIn(nameOfInode(0, inode), client.NL)
			x.change(client.EX, 0)
			deleted = append(deleted, x)
		}
		slowCommits(c)
		for i, x := range deleted {
			if i%2 == 0 {
				x.change(client.NL, 0)
			}
			x.unlock(0)
			time.Sleep(time.Millisecond)
			began := time.Now()
			a.hold(nameOfInode(1, 1<<20+1+uint64(i)))
			if took := time.Since(began); took > 0 {
				t.Errorf("file %d: a local lock has waited for %v", i, took)
			}
			if r := x.result(); r != unlocked {
				t.Errorf("file %d: result %d of the unlock", i, r)
			}
		}
	})
}
