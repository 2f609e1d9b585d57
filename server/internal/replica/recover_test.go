//go:build e2e

package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/storage"
)

// recovery returns what begins a new cluster with all commands of the server's log, and one more.
func recovery(r *Replica, off ...string) Recovery {
	return Recovery{Off: off, Begin: func(*Beginning) (Image, error) {
		var image tapeImage
		err := r.Commands(1, func(_ uint64, command []byte) error {
			image = append(image, string(command))
			return nil
		})
		return append(image, "recovered"), err
	}}
}

// loseMajority leaves lk1 of three servers with its data, the others are down. It returns the ID of
// the cluster.
func (c *cluster) loseMajority() string {
	c.t.Helper()
	c.propose(c.leader(), "a")
	c.establish()
	c.propose(c.leader(), "b")
	time.Sleep(time.Second)
	for _, name := range []string{"lk2", "lk3"} {
		c.kill(name)
	}
	time.Sleep(10 * time.Second)
	return c.members["lk1"].r.Roster().Cluster
}

// recovered waits until lk1 has ended, and starts it again in the new cluster.
func (c *cluster) recovered(old string) {
	c.t.Helper()
	if err := <-c.members["lk1"].fatal; !errors.Is(err, ErrRecovered) {
		c.t.Fatalf("lk1 has ended: %v", err)
	}
	c.kill("lk1")
	c.setRoster(Roster{})
	c.start("lk1")
	if now := c.members["lk1"].r.Roster(); now.Cluster == old || len(now.Disks) != 1 {
		c.t.Fatalf("lk1 is in %+v", now)
	}
}

// A server whose partners are lost begins a new cluster, into which new disks are let in. Servers of the
// old one are refused, alone and together.
func TestRecover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		old := c.loseMajority()
		lk1 := c.members["lk1"]
		term := lk1.r.Status().Term
		disks := map[string]*Memory{"lk2": c.members["lk2"].disk, "lk3": c.members["lk3"].disk}
		c.wipe("lk2")
		c.start("lk2")
		time.Sleep(10 * time.Second)

		var unconfirmed *UnconfirmedError
		if err := lk1.r.Recover(recovery(lk1.r, "lk2")); !errors.As(err, &unconfirmed) || !slices.Equal(unconfirmed.Servers, []string{"lk3"}) {
			t.Fatalf("lk3 is not confirmed: %v", err)
		}
		if err := lk1.r.Recover(recovery(lk1.r, "lk3")); !errors.As(err, &unconfirmed) || !slices.Equal(unconfirmed.Servers, []string{"lk2"}) {
			t.Fatalf("the old disk of lk2 is not confirmed: %v", err)
		}
		if err := c.members["lk2"].r.Recover(recovery(c.members["lk2"].r, "lk3", "lk1")); err == nil || !strings.Contains(err.Error(), "is empty") {
			t.Fatalf("recovery from an empty directory: %v", err)
		}
		must(t, lk1.r.Recover(recovery(lk1.r, "lk2", "lk3")))
		c.recovered(old)
		c.propose(c.leader(), "c")
		if got := fmt.Sprint(lk1.tape.got()); got != "[a b recovered c]" {
			t.Errorf("lk1 holds %s", got)
		}
		if s := lk1.r.Status(); s.Term < term+election.DoubtJump || s.Doubtful || lk1.r.HasMajority(nil) {
			t.Errorf("lk1 leads: %+v, majority %v", s, lk1.r.HasMajority(nil))
		}

		// The old disks have a majority of the old cluster. It never hears of the new one.
		c.stop("lk2")
		for name, disk := range disks {
			c.members[name].disk = disk
			c.start(name)
		}
		time.Sleep(time.Minute)
		expectWaitsOf(t, lk1, "lk2", "different clusters")
		expectWaitsOf(t, c.members["lk3"], "lk1", "different clusters")
		c.stop("lk2")
		c.stop("lk3")

		c.wipe("lk2")
		c.start("lk2")
		c.admit("lk2", c.members["lk2"].r.id.Generation)
		time.Sleep(10 * time.Second)
		must(t, lk1.r.Add(t.Context(), "lk2"))
		if !lk1.r.HasMajority(nil) {
			t.Error("two of three servers are no majority")
		}
		c.propose(c.leader(), "d")
		c.agree([]string{"a", "b", "recovered", "c", "d"})
		if lk1.r.HasMajority([]string{"lk1", "lk3", "gone"}) || !lk1.r.HasMajority([]string{"lk1", "gone"}) {
			t.Error("a majority of the former servers that are still configured counts")
		}
	})
}

func expectWaitsOf(t *testing.T, m *member, peer, text string) {
	t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if !strings.Contains(m.refused[peer], text) {
		t.Errorf("%s and %s: %q", m.name, peer, m.refused[peer])
	}
}

// While another server has data, or there is a leader, no new cluster is begun.
func TestRecover_refused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 5, nil)
		defer c.close()
		c.propose(c.leader(), "a")
		c.establish()
		if err := c.members["lk1"].r.Recover(recovery(c.members["lk1"].r)); err == nil || !strings.Contains(err.Error(), "has a master") {
			t.Errorf("with a leader: %v", err)
		}
		for _, name := range []string{"lk3", "lk4", "lk5"} {
			c.kill(name)
		}
		time.Sleep(10 * time.Second)
		err := c.members["lk1"].r.Recover(recovery(c.members["lk1"].r, "lk2", "lk3", "lk4", "lk5"))
		if err == nil || !strings.Contains(err.Error(), "server lk2 answers and has data") {
			t.Errorf("while lk2 answers: %v", err)
		}
		c.start("lk3")
		c.propose(c.leader(), "b")
	})
}

// The status says at once that there is no master, while raft still names the one that has ended.
func TestRecover_rightAfterTheLeaderHasEnded(t *testing.T) {
	withLeader(t, 3, nil, func(t *testing.T, c *cluster, leader *member) {
		c.establish()
		survivor, other := c.others(leader)[0].r, c.others(leader)[1]
		c.kill(other.name)
		rec := recovery(survivor, leader.name, other.name)
		for _, r := range []*Replica{survivor, leader.r} {
			if err := r.Recover(rec); err == nil || !strings.Contains(err.Error(), "has a master") {
				t.Fatalf("while the leader runs: %v", err)
			}
		}
		c.kill(leader.name)
		time.Sleep(100 * time.Millisecond)
		must(t, survivor.Recover(rec))
	})
}

// An empty server begins a new cluster with a saved image.
func TestRecover_saved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		old := c.loseMajority()
		c.wipe("lk1")
		c.start("lk1")
		saved := Recovery{Saved: true, Off: []string{"lk2", "lk3"}, Begin: func(b *Beginning) (Image, error) {
			b.Index, b.Term = 700, b.Term+5
			return tapeImage{"x", "recovered"}, nil
		}}
		lk1 := c.members["lk1"]
		var unconfirmed *UnconfirmedError
		if err := lk1.r.Recover(saved); !errors.As(err, &unconfirmed) || !slices.Equal(unconfirmed.Servers, []string{"lk1"}) {
			t.Fatalf("its own old disk is not confirmed: %v", err)
		}
		saved.Off = append(saved.Off, "lk1")
		must(t, lk1.r.Recover(saved))
		c.recovered(old)
		c.propose(c.leader(), "c")
		if got := fmt.Sprint(lk1.tape.got()); got != "[x recovered c]" || lk1.r.Status().AppliedIndex <= 700 {
			t.Errorf("lk1 holds %s at %d", got, lk1.r.Status().AppliedIndex)
		}
	})
}

// crashing counts the changes of a disk and ends the machine before a certain one.
type crashing struct {
	left  int // changes before that one
	crash func()
}

func (x *crashing) step() {
	if x.left == 0 {
		x.crash()
	}
	x.left--
}

type crashingStable struct {
	raft.StableStore
	x *crashing
}

func (s crashingStable) Set(key, val []byte) error { s.x.step(); return s.StableStore.Set(key, val) }

func (s crashingStable) SetUint64(key []byte, val uint64) error {
	s.x.step()
	return s.StableStore.SetUint64(key, val)
}

type crashingFiles struct {
	storage.SmallFiles
	x *crashing
}

func (s crashingFiles) Save(name string, data []byte) error {
	s.x.step()
	return s.SmallFiles.Save(name, data)
}

type crashingLog struct {
	storage.Log
	x *crashing
}

func (s crashingLog) DeleteRange(lo, hi uint64) error {
	s.x.step()
	return s.Log.DeleteRange(lo, hi)
}

type crashingSnaps struct {
	raft.SnapshotStore
	x *crashing
}

type crashingSink struct {
	raft.SnapshotSink
	x *crashing
}

func (s crashingSnaps) Create(v raft.SnapshotVersion, index, term uint64, conf raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, conf, at, t)
	return crashingSink{sink, s.x}, err
}

func (s crashingSink) Close() error { s.x.step(); return s.SnapshotSink.Close() }

// install puts x between a replica and its disk.
func (x *crashing) install(d *disk.Disk) {
	d.Stable = crashingStable{d.Stable, x}
	d.Files = disk.CopiedFiles{Inner: crashingFiles{d.Files.Inner, x}, Stable: crashingStable{d.Files.Stable, x}}
	d.Log = crashingLog{d.Log, x}
	d.Snaps = crashingSnaps{d.Snaps, x}
	drop := d.Drop
	d.Drop = func(name string) error { x.step(); return drop(name) }
}

// Wherever the server is killed, it is in the old cluster afterwards, with all that it had, or in the new one.
func TestRecover_killedAtEachStep(t *testing.T) {
	was, is := 0, 0
	for step := 0; ; step++ {
		done := false
		synctest.Test(t, func(t *testing.T) { done = recoverAndKill(t, step, &was, &is) })
		if done {
			break
		}
	}
	t.Logf("%d kills left the old cluster, %d the new one", was, is)
	if was < 3 || is < 5 {
		t.Errorf("%d kills left the old cluster, %d the new one", was, is)
	}
}

// recoverAndKill kills a server before the given change of its disk, from the begin of a recovery to the end of the
// next start. It reports whether there are fewer changes.
func recoverAndKill(t *testing.T, step int, was, is *int) (done bool) {
	x := &crashing{left: 1 << 30}
	c := newCluster(t, 3, func(cfg *Config) {
		if cfg.Server == "lk1" {
			cfg.hooks.faults = x.install
		}
	})
	defer c.close()
	old := c.loseMajority()
	c.setRoster(Roster{})
	lk1 := c.members["lk1"]
	var crashed *Memory
	x.crash = func() { crashed = lk1.disk.Crash() }

	x.left = step
	if err := lk1.r.Recover(recovery(lk1.r, "lk2", "lk3")); (crashed == nil) != (err == nil) {
		t.Fatalf("step %d: crashed: %v, but %v", step, crashed != nil, err)
	}
	if crashed == nil {
		left := x.left
		x.left = 1 << 30
		c.kill("lk1")
		x.left = left
		_, _ = c.open("lk1")
	}
	x.left = 1 << 30
	if done = crashed == nil; !done {
		if lk1.r != nil {
			_ = lk1.r.Close(t.Context())
		}
		lk1.disk = crashed
		c.start("lk1")
	}

	if lk1.r.Roster().Cluster == old {
		*was++
		c.start("lk2")
		c.propose(c.leader(), "c")
		c.agree([]string{"a", "b", "c"})
		return done
	}
	*is++
	c.propose(c.leader(), "c")
	if got := fmt.Sprint(lk1.tape.got()); got != "[a b recovered c]" {
		t.Errorf("killed at step %d: lk1 holds %s", step, got)
	}
	return done
}
