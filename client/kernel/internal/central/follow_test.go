//go:build e2e

package central

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// TestMaster_Follows: a node that gives up the lock of flock is asked for the content of the file at once if others have wanted that, too, but
// only for a while if they do not any more.
func TestMaster_Follows(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		const inode = 7
		names := []string{fmt.Sprintf("%s%16x", typeOfFlock, inode), nameOfInode(1, inode)}
		give := func(l *lkb) {
			l.convert(client.NL, 0)
			l.result()
		}
		take := func(l *lkb) {
			l.convert(client.EX, 0)
			if r := l.result(); r != granted {
				t.Errorf("result %d", r)
			}
		}
		flock, content := a.lock(names[0], client.EX, 0), a.lock(names[1], client.EX, 0)
		otherFlock, otherContent := b.lock(names[0], client.NL, 0), b.lock(names[1], client.NL, 0)
		for _, l := range []*lkb{flock, content, otherFlock, otherContent} {
			l.result()
		}

		otherFlock.convert(client.EX, 0)
		<-flock.wanted
		give(flock)
		otherFlock.result()
		time.Sleep(time.Second)
		if len(content.wanted) > 0 {
			t.Fatal("the content is wanted before another node wants it")
		}
		otherContent.convert(client.EX, 0)
		<-content.wanted
		give(content)
		otherContent.result()
		give(otherContent)
		give(otherFlock)

		asked := 0
		for range 3 * maxFollows {
			take(flock)
			take(content)
			otherFlock.convert(client.EX, 0)
			<-flock.wanted
			give(flock)
			otherFlock.result()
			synctest.Wait()
			if len(content.wanted) > 0 {
				<-content.wanted
				asked++
			}
			give(content)
			give(otherFlock)
		}
		if asked != maxFollows-1 {
			t.Errorf("asked %d times for what is not wanted, want %d", asked, maxFollows-1)
		}
	})
}
