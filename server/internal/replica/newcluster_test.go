//go:build e2e

package replica

import (
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/replica/disk"
)

func TestEmptyDisk_GetsNoClusterOnItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Servers = peersAt("lk1", "lk2") })
		defer c.close()
		r := c.members["lk1"].r
		if r.Found(Founding{Without: []string{"lk2"}}) == nil {
			t.Fatal("one of two servers has bootstrapped a cluster")
		}
		if r.Recover(recovery(r, "lk2")) == nil {
			t.Fatal("recovered from no data")
		}
		for _, generation := range []string{disk.RandomHex(16), r.id.Generation} {
			_, err := r.registry.Learn(Roster{Cluster: disk.RandomHex(16), Version: 1, Disks: map[string]string{"lk1": generation}})
			if must(t, err); r.registry.IsMember() != (generation == r.id.Generation) {
				t.Errorf("disk %s, roster with %s: member is %v", r.id.Generation, generation, r.registry.IsMember())
			}
		}
	})
}

func TestFound_AfterAWipeNeedsTheFormerName(t *testing.T) {
	withLeader(t, 1, nil, func(t *testing.T, c *cluster, m *member) {
		c.establish()
		c.wipe(m.name)
		c.start(m.name)
		time.Sleep(time.Second)
		if _, ok := errors.AsType[*FormerClusterError](m.r.Found(Founding{})); !ok {
			t.Fatal("bootstrapped without it")
		}
		must(t, m.r.Found(Founding{Former: "alpha"}))
	})
}

// watchedImage calls a function when it is written.
type watchedImage func()

func (w watchedImage) Persist(io.Writer) error { w(); return nil }
func (watchedImage) Release()                  {}

func TestRecover_ExcludesTheOldCluster(t *testing.T) {
	withLeader(t, 3, nil, func(t *testing.T, c *cluster, _ *member) {
		c.loseMajority()
		c.wipe("lk2")
		c.start("lk2")
		r := c.members["lk1"].r
		err := r.Recover(recovery(r))
		if e, ok := errors.AsType[*UnconfirmedError](err); !ok || !slices.Equal(e.Servers, []string{"lk2", "lk3"}) {
			t.Fatalf("beside a wiped and a silent server: %v", err)
		}
		rec := Recovery{Off: []string{"lk2", "lk3"}, Saved: true, Begin: func(*Beginning) (Image, error) {
			return watchedImage(func() {
				if r.layer.SeveredErr() == nil {
					t.Error("the old cluster can reach the server while it writes the new one")
				}
			}), nil
		}}
		if r.Recover(rec) == nil {
			t.Fatal("a backup has replaced the data")
		}
		rec.Saved = false
		must(t, r.Recover(rec))
	})
}
