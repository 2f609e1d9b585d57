package replica

import (
	"testing"
	"testing/synctest"
	"time"
)

// A new disk has only what the leader gave it, so its log must not pass for that of the disk that is gone.
func TestShownLog_NotOfANewDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		m := c.leader()
		c.propose(m, "a")
		c.agree([]string{"a"})
		c.establish()
		lost, other := c.others(m)[0], c.others(m)[1]
		c.kill(lost.name)
		lost.disk = lost.disk.Wipe()
		c.start(lost.name)

		disk, err := m.r.ShowDisk(lost.name)
		must(t, err)
		must(t, m.r.Remove(t.Context(), lost.name))
		c.admit(lost.name, disk.Generation)
		for range 2 { // as after a first attempt whose outcome was unknown
			must(t, m.r.Feed(t.Context(), lost.name))
			time.Sleep(5 * time.Second)
			if end, ok := m.r.ShownLog(lost.name); ok {
				t.Errorf("the new disk showed %+v", end)
			}
		}
		c.agree([]string{"a"})
		if _, ok := m.r.ShownLog(other.name); !ok {
			t.Error("the server that has kept its disk showed nothing")
		}
	})
}
