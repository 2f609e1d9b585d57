//go:build e2e

package replica

import (
	"errors"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/roster"
	"lock_gulmd/server/internal/replica/storage"
)

func TestRestart_TermOfALoneVoterJumpsOnlyInDoubt(t *testing.T) {
	for _, losesPower := range []bool{false, true} {
		withLeader(t, 1, nil, func(t *testing.T, c *cluster, m *member) {
			c.propose(m, "a")
			c.establish()
			before := m.r.Status().Term
			if losesPower {
				c.powerCut(m.name, 1)
			} else {
				c.stop(m.name)
			}
			if after := c.start(m.name).Status().Term; (after >= before+election.DoubtJump) != losesPower {
				t.Errorf("power is lost: %v; term %d became %d", losesPower, before, after)
			}
		})
	}
}

// unwrittenTerm fails the first write of the term.
type unwrittenTerm struct {
	raft.StableStore
	failed bool
}

func (s *unwrittenTerm) SetUint64(key []byte, value uint64) error {
	if string(key) == storage.TermKey && !s.failed {
		s.failed = true
		return syscall.EIO
	}
	return s.StableStore.SetUint64(key, value)
}

func TestRestart_FailsIfTheTermCannotBeRaised(t *testing.T) {
	withLeader(t, 1, nil, func(t *testing.T, c *cluster, m *member) {
		c.propose(m, "a")
		c.establish()
		c.powerCut(m.name, 1)
		c.tune = func(cfg *Config) {
			cfg.hooks.faults = func(d *disk.Disk) { d.Stable = &unwrittenTerm{StableStore: d.Stable} }
		}
		if _, err := c.open(m.name); !errors.Is(err, syscall.EIO) {
			t.Errorf("the start returns %v", err)
		}
	})
}

func TestRestart_FirstListAndThoseInASnapshotAreCommitted(t *testing.T) {
	for _, c := range []struct {
		list, snapshot uint64
		want           bool
	}{{1, 0, true}, {2, 0, false}, {11, 11, true}, {11, 10, false}} {
		u := newUsedDisk(t)
		must(t, u.Log.DeleteRange(c.list, 11))
		must(t, u.Log.StoreLog(&raft.Log{Index: c.list, Term: 2, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(raft.Configuration{})}))
		if c.snapshot > 0 {
			u.snapshot(u.sealed(), 2, c.snapshot)
		}
		u.standing.ServersCommitted.Store(!c.want)
		_, err := roster.NewRegistry(u.cfg.forRoster(), u.Disk, u.id, u.standing)
		must(t, err)
		if got := u.standing.ServersCommitted.Load(); got != c.want {
			t.Errorf("%+v: committed is %v", c, got)
		}
	}
}
