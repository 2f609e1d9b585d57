//go:build e2e

package replica

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/roster"
	"lock_gulmd/server/internal/replica/storage"
)

// A recovery does not fence a machine that is unused.
func TestHello_UnusedMachineHasNoNodeAndNoLogPosition(t *testing.T) {
	for _, c := range []struct {
		node   bool
		term   uint64
		unused bool
	}{{false, 0, true}, {true, 0, false}, {false, 2, false}} {
		u := newUsedDisk(t)
		u.id.Roster = Roster{}
		u.cfg.Node, u.cfg.Seen = func() bool { return c.node }, func() (uint64, uint64) { return c.term, c.term }
		r, err := roster.NewRegistry(u.cfg.forRoster(), u.Disk, u.id, u.standing)
		must(t, err)
		if got := r.Hello("lk2").Unused; got != c.unused {
			t.Errorf("%+v: unused is %v", c, got)
		}
	}
}

func TestMembershipRecord_CountsOnlyForItsDiskAndCluster(t *testing.T) {
	for what, change := range map[string]func(*storage.MemberRecord){
		"":                func(*storage.MemberRecord) {},
		"another disk":    func(r *storage.MemberRecord) { r.Generation = "other" },
		"another cluster": func(r *storage.MemberRecord) { r.ClusterID = "other" },
	} {
		u := newUsedDisk(t)
		record := storage.MemberRecord{ClusterID: u.id.Roster.Cluster, Generation: u.id.Generation, ChangesWait: true}
		change(&record)
		must(t, u.Member.Save(record))
		_, err := roster.NewRegistry(u.cfg.forRoster(), u.Disk, u.id, u.standing)
		must(t, err)
		if got := u.standing.ChangesWait.Load(); got != (what == "") {
			t.Errorf("%q: the record is believed: %v", what, got)
		}
	}
}

func TestMembershipRecord_LevelIsAddedOnlyToThatOfAMember(t *testing.T) {
	for _, c := range []struct{ recorded, member bool }{{true, true}, {true, false}, {false, true}} {
		u := newUsedDisk(t)
		u.id.Roster.Version = 1
		r, err := roster.NewRegistry(u.cfg.forRoster(), u.Disk, u.id, u.standing)
		must(t, err)
		if c.recorded {
			must(t, r.Remember())
		}
		if !c.member {
			u.id.Roster.Disks = nil
		}
		must(t, r.NoteLevel())
		record, err := u.Member.Load()
		must(t, err)
		if (record != nil) != c.recorded || record != nil && record.ChangesWait != c.member {
			t.Errorf("%+v: the record is %+v", c, record)
		}
	}
}

func TestRegistry_ListThatCannotBeFoundIsNotCommitted(t *testing.T) {
	u := newUsedDisk(t)
	r, err := roster.NewRegistry(u.cfg.forRoster(), u.Disk, u.id, u.standing)
	must(t, err)
	r.NoteServers(storage.Position{Term: 2, Index: 10})
	must(t, r.NoteCommitted(10))
	if u.standing.ServersCommitted.Load() {
		t.Error("an election would rely on it")
	}
}

// Otherwise a follower would later accept an old copy of the other's disk.
func TestFollowers_MeetOnceTheyCanConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		followers := c.others(c.settledLeader())
		restarted, witness := followers[0].name, followers[1]
		c.stop(restarted)
		c.wire.wall(witness.name, restarted, syscall.EHOSTUNREACH)
		c.wire.wall(restarted, witness.name, syscall.EHOSTUNREACH)
		c.start(restarted)
		time.Sleep(time.Second)
		c.wire.wall(restarted, witness.name, nil)
		time.Sleep(5 * time.Second)
		if start := witness.r.registry.Sight(restarted).Hello.Starts; start != 2 {
			t.Errorf("the other follower knows start %d", start)
		}
	})
}

func TestRemove_NeedsNoEarlierCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		time.Sleep(5 * time.Second) // cluster.leader would write a barrier
		m := c.members[c.leading()[0]]
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		must(t, m.r.Remove(ctx, c.others(m)[0].name))
	})
}

// Only founders know the first list of servers. Another server would write a different entry 1.
func TestAddedServer_WritesNoFirstEntry(t *testing.T) {
	for version, want := range []uint64{1, 0} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, func(cfg *Config) { cfg.Servers = peersAt("lk1", "lk2", "lk3") })
			defer c.close()
			r := c.members["lk1"].r
			_, err := r.registry.Learn(Roster{Cluster: disk.RandomHex(16), Version: uint64(version), Disks: map[string]string{"lk1": r.id.Generation}})
			must(t, err)
			c.stop("lk1")
			if last := c.start("lk1").Status().LastIndex; last != want {
				t.Errorf("roster %d: the log ends at %d", version, last)
			}
		})
	}
}

// A founder that has missed the founding may be needed for the next election.
func TestAddedServer_IsANewcomerUnlessAFounder(t *testing.T) {
	for version, want := range []bool{false, false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, func(cfg *Config) { cfg.Servers = peersAt("lk1", "lk2", "lk3") })
			defer c.close()
			r := c.members["lk1"].r
			_, err := r.registry.Learn(Roster{Cluster: disk.RandomHex(16), Version: uint64(version), Disks: map[string]string{"lk1": r.id.Generation}})
			must(t, err)
			c.stop("lk1")
			if got := c.start("lk1").standing.Newcomer.Load(); got != want {
				t.Errorf("roster %d: newcomer is %v", version, got)
			}
		})
	}
}

func TestStart_IsShownToTheOtherStandby(t *testing.T) {
	withLeader(t, 3, func(cfg *Config) { cfg.HeartbeatTimeout = 2 * time.Second }, func(t *testing.T, c *cluster, m *member) {
		restarted, other := c.others(m)[0], c.others(m)[1]
		c.stop(restarted.name)
		c.start(restarted.name)
		if synctest.Wait(); other.r.registry.Sight(restarted.name).Hello.Starts != 2 {
			t.Error("the other standby could not tell this disk from an older copy")
		}
	})
}
