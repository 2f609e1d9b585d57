package replica

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/storage"
)

// slowLog takes its time for each write.
type slowLog struct {
	storage.Log
	takes time.Duration
}

func (s *slowLog) StoreLogs(logs []*raft.Log) error {
	time.Sleep(s.takes)
	return s.Log.StoreLogs(logs)
}

// TestAhead_DisksWorkAtOnce: a command takes as long as one disk needs, and not two in turn.
func TestAhead_DisksWorkAtOnce(t *testing.T) {
	const takes = 20 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *Config) {
			cfg.hooks.faults = func(d *disk.Disk) { d.Log = &slowLog{d.Log, takes} }
		})
		defer c.close()
		m := c.leader()
		var want []string
		began := time.Now()
		for i := range 100 {
			want = append(want, fmt.Sprint(i))
			c.propose(m, want[i])
		}
		if each := time.Since(began) / 100; each >= takes*3/2 {
			t.Errorf("a command takes %v with disks that need %v", each, takes)
		}
		c.agree(want)
	})
}
