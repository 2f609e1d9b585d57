//go:build e2e

package central

import (
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// withOpenLock calls f with the iopen locks of a node that deletes an inode, and of one that has read it.
func withOpenLock(t *testing.T, f func(t *testing.T, deleter, reader *lkb)) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		reader := b.holdIn(nameOfInode(0, 1<<40), client.PR) // beyond all delegations
		deleter := a.holdIn(reader.name, client.NL)
		slowCommits(c)
		time.Sleep(time.Second)
		f(t, deleter, reader)
	})
}

func TestOpenTry_GrantedInTheCommitOfTheRelease(t *testing.T) {
	withOpenLock(t, func(t *testing.T, deleter, reader *lkb) {
		began := time.Now()
		deleter.convert(client.EX, uint32(notifyingTry))
		<-reader.wanted
		reader.convert(client.NL, 0)
		deleter.want(granted, client.EX)
		if took := time.Since(began); took >= 2*commit {
			t.Errorf("granted after %v, a commit takes %v", took, commit)
		}
	})
}

func TestOpenTry_FailsOnlyBesideAHolder(t *testing.T) {
	withOpenLock(t, func(t *testing.T, deleter, reader *lkb) {
		deleter.convert(client.EX, uint32(notifyingTry))
		deleter.want(notGranted, client.NL)
		if len(reader.wanted) != 1 {
			t.Errorf("the holder has got %d callbacks", len(reader.wanted))
		}
		reader.release()
		reader.holdIn(reader.name, client.PR).release() // no request is left at the servers
		deleter.convert(client.EX, uint32(notifyingTry))
		deleter.want(granted, client.EX)
	})
}
