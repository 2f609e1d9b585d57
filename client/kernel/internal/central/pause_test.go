//go:build e2e

package central

import (
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

func TestPause_CoversAllParkedRequests(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		const inodes = 10 * pauseLength
		b.holdIn(nameOfInode(1, inodes), client.PR)
		b.withoutDaemon(func() { // so it keeps its shared delegation
			slowCommits(c)
			before, _ := tableOf(c)
			for inode := range uint64(inodes) {
				a.lock(nameOfInode(1, inode), client.EX, 0)
			}
			time.Sleep(4 * commit)
			if after, _ := tableOf(c); after.Locks-before.Locks < inodes {
				t.Errorf("%d of %d requests have reached the servers", after.Locks-before.Locks, inodes)
			}
		})
	})
}
