package replica

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/link"
	"lock_gulmd/server/internal/replica/memstore"
	"lock_gulmd/server/internal/replica/roster"
	"lock_gulmd/server/internal/replica/storage"
)

// establish is the command with which the first master puts the roster into the log.
func (c *cluster) establish() {
	m := c.leader()
	for name, disk := range m.r.registry.Roster().Disks {
		c.admit(name, disk)
		break
	}
	time.Sleep(2 * link.RosterPoll)
}

// wipe ends a server and leaves its machine with an empty data folder.
func (c *cluster) wipe(name string) {
	m := c.members[name]
	if m.r != nil {
		c.kill(name)
	}
	m.disk = m.disk.Wipe()
}

// waits returns what a server says about those that take no part.
func (m *member) waits() string {
	text := strings.Join(roster.Texts(m.r.Status().Waits), "\n")
	m.mu.Lock()
	defer m.mu.Unlock()
	return text + strings.Join(slices.Collect(maps.Values(m.refused)), "\n")
}

func expectWaits(t *testing.T, m *member, words ...string) {
	t.Helper()
	for _, w := range words {
		if !strings.Contains(m.waits(), w) {
			t.Errorf("%s waits for %q, which does not say %q", m.name, m.waits(), w)
		}
	}
}

// Two of three servers come up with empty folders while the third, which knows the
// cluster, is off: they must not found another one, neither then nor when it comes.
func TestTwoNewDisksFoundNoCluster(t *testing.T) {
	for _, remembered := range []bool{true, false} {
		t.Run(fmt.Sprint("remembered=", remembered), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, nil)
				defer c.close()
				c.propose(c.leader(), "a")
				c.establish()
				good := map[string]*Memory{}
				for _, name := range []string{"lk1", "lk2", "lk3"} {
					c.kill(name)
				}
				for _, name := range []string{"lk1", "lk2"} {
					good[name] = c.members[name].disk
					c.wipe(name)
					if !remembered {
						c.members[name].disk = NewMemory()
					}
					c.start(name)
				}

				time.Sleep(proctest.Size(30*time.Second, time.Minute))
				if m := c.leader0(); m != nil {
					t.Fatalf("%s leads a cluster of empty disks", m.name)
				}
				expectWaits(t, c.members["lk1"], "server lk3 to answer")
				if remembered {
					expectWaits(t, c.members["lk1"], "cluster alpha had data there, on lk1, lk2")
				}

				c.start("lk3")
				time.Sleep(proctest.Size(30*time.Second, time.Minute))
				if m := c.leader0(); m != nil {
					t.Fatalf("%s leads although two disks are empty", m.name)
				}
				expectWaits(t, c.members["lk3"], "gulm_tool server replace lk1", "gulm_tool server replace lk2")
				expectWaits(t, c.members["lk2"], "gulm_tool server replace lk2")

				// The disk of one of them is mounted again.
				c.stop("lk1")
				c.members["lk1"].disk = good["lk1"]
				c.start("lk1")
				c.propose(c.leader(), "b")
				time.Sleep(5 * time.Second)
				if got := c.members["lk1"].tape.got(); len(got) != 2 {
					t.Errorf("lk1 holds %q", got)
				}
			})
		})
	}
}

// A cluster is founded when the last of its servers answers, without delay.
func TestFoundingWaitsForEveryServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		for _, p := range c.peers {
			c.stop(p.Name)
			c.members[p.Name].disk = NewMemory()
		}

		c.start("lk1")
		c.start("lk3")
		time.Sleep(5 * time.Minute)
		if c.leader0() != nil {
			t.Fatal("two of three founded a cluster")
		}
		expectWaits(t, c.members["lk3"], "server lk2 to answer", "gulm_tool bootstrap --without lk2")

		start := time.Now()
		c.start("lk2")
		c.propose(c.leader(), "a")
		if d := time.Since(start); d > 5*time.Second {
			t.Errorf("the cluster serves %v after the last server has started", d)
		}
		c.agree([]string{"a"})
		for _, p := range c.peers {
			if w := c.members[p.Name].r.Status().Waits; len(w) != 0 {
				t.Errorf("%s still waits for %q", p.Name, w)
			}
		}
	})
}

// An operator founds the cluster without a server. That one may have data of its own:
// then it is refused, and if its folder is empty it waits to be let in.
func TestFoundWithoutAServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		c.propose(c.leader(), "old")
		c.establish()
		old := c.members["lk1"]
		c.kill("lk1")
		for _, name := range []string{"lk2", "lk3"} {
			c.stop(name)
			c.members[name].disk = NewMemory()
		}
		c.setRoster(Roster{})
		c.start("lk2")
		c.start("lk3")
		time.Sleep(10 * time.Second)

		for _, step := range []struct {
			at   string
			f    Founding
			want string
		}{
			{"lk2", Founding{}, "ask server lk1"},
			{"lk3", Founding{Without: []string{"lk1"}}, "ask server lk2"},
			{"lk3", Founding{Without: []string{"lk1", "lk2"}}, "bootstrap the cluster without leaving it out"},
			{"lk2", Founding{Without: []string{"lk1"}}, ""},
			{"lk2", Founding{Without: []string{"lk1"}}, "belongs to a cluster already"},
		} {
			err := c.members[step.at].r.Found(step.f)
			if step.want == "" && err != nil || step.want != "" && (err == nil || !strings.Contains(err.Error(), step.want)) {
				t.Errorf("%s, %+v: %v, want %q", step.at, step.f, err, step.want)
			}
		}
		c.propose(c.leader(), "new")

		// The old server has data of another cluster with the same name.
		c.start("lk1")
		time.Sleep(10 * time.Second)
		if got := old.tape.got(); len(got) > 1 {
			t.Errorf("the old server holds %q", got)
		}
		for _, p := range c.peers {
			expectWaits(t, c.members[p.Name], "different clusters that are both called alpha")
		}

		c.stop("lk1")
		old.disk = NewMemory()
		c.start("lk1")
		time.Sleep(10 * time.Second)
		expectWaits(t, c.members["lk1"], "gulm_tool server replace lk1")
	})
}

// Where servers have belonged to a cluster, empty folders found a new one only if an
// operator gives up the old data by name.
func TestFormerServersFoundNothingUnasked(t *testing.T) {
	for _, n := range []int{1, 3} {
		t.Run(fmt.Sprint(n, " servers"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, n, nil)
				defer c.close()
				c.propose(c.leader(), "old")
				c.establish()
				for _, p := range c.peers {
					c.wipe(p.Name)
				}
				c.setRoster(Roster{})
				for _, p := range c.peers {
					c.start(p.Name)
				}

				time.Sleep(proctest.Size(30*time.Second, time.Minute))
				if m := c.leader0(); m != nil {
					t.Fatalf("%s leads a cluster although the data of the former one are missing", m.name)
				}
				expectWaits(t, c.members["lk1"], "mount the right disk", "gulm_tool bootstrap")

				var former *FormerClusterError
				for _, name := range []string{"", "beta"} {
					if err := c.members["lk1"].r.Found(Founding{Former: name}); !errors.As(err, &former) || len(former.Servers) != n {
						t.Errorf("found with former cluster %q: %v", name, err)
					}
				}
				must(t, c.members["lk1"].r.Found(Founding{Former: former.Cluster}))
				c.propose(c.leader(), "new")
				c.agree([]string{"new"})
			})
		})
	}
}

// dyingDisk ends its Memory at the n-th write.
type dyingDisk struct {
	m    *member
	mu   sync.Mutex
	left int
	end  *Memory // what the disk holds then
}

func (d *dyingDisk) write(f func() error) error {
	d.mu.Lock()
	if d.left--; d.left == 0 {
		d.end = d.m.disk.Crash()
	}
	d.mu.Unlock()
	return f()
}

// dead returns what the disk held when it died, nil if it did not.
func (d *dyingDisk) dead() *Memory {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.end
}

type dyingFiles struct {
	storage.SmallFiles
	d *dyingDisk
}

func (f dyingFiles) Save(name string, data []byte) error {
	return f.d.write(func() error { return f.SmallFiles.Save(name, data) })
}

type dyingStable struct {
	raft.StableStore
	d *dyingDisk
}

func (s dyingStable) Set(key, val []byte) error {
	return s.d.write(func() error { return s.StableStore.Set(key, val) })
}

func (s dyingStable) SetUint64(key []byte, val uint64) error {
	return s.d.write(func() error { return s.StableStore.SetUint64(key, val) })
}

type dyingLog struct {
	storage.Log
	d *dyingDisk
}

func (s dyingLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s dyingLog) StoreLogs(logs []*raft.Log) error {
	return s.d.write(func() error { return s.Log.StoreLogs(logs) })
}

// A founding that is interrupted goes on by itself, wherever a server dies in it.
func TestInterruptedFoundingGoesOn(t *testing.T) {
	for _, dying := range []string{"lk1", "lk2"} {
		for n := 1; n <= 14; n++ {
			t.Run(fmt.Sprintf("%s dies at write %d", dying, n), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					d := &dyingDisk{left: n}
					c := newCluster(t, 0, func(cfg *Config) {
						if cfg.Server != dying || d.dead() != nil {
							return
						}
						cfg.hooks.faults = func(on *disk.Disk) {
							on.Files.Inner = dyingFiles{on.Files.Inner, d}
							on.Stable = dyingStable{on.Stable, d}
							on.Files.Stable = on.Stable
							on.Log = dyingLog{on.Log, d}
						}
					})
					defer c.close()
					for _, name := range []string{"lk1", "lk2", "lk3"} {
						c.peers = append(c.peers, Peer{Name: name, RaftAddr: name})
						c.members[name] = &member{name: name, disk: NewMemory()}
					}
					d.m = c.members[dying]
					for _, p := range c.peers {
						if _, err := c.open(p.Name); err != nil && d.dead() == nil {
							t.Fatal(err)
						}
					}

					time.Sleep(10 * time.Second)
					if d.dead() == nil {
						t.Skip("the founding needs fewer writes")
					}
					if d.m.r != nil {
						d.m.disk = NewMemory()
						c.kill(dying)
					}
					d.m.disk = d.dead()
					c.start(dying)
					c.propose(c.leader(), "a")
					c.agree([]string{"a"})
				})
			})
		}
	}
}

// A replaced disk is refused for good, also by a server that was down when it was
// replaced.
func TestReplacedDiskNeverComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 5, nil)
		defer c.close()
		m := c.leader()
		c.propose(m, "a")
		c.agree([]string{"a"})
		c.establish()
		lost, away := c.others(m)[0], c.others(m)[1]
		c.kill(away.name)
		c.kill(lost.name)
		old := lost.disk
		lost.disk = old.Wipe()
		c.start(lost.name)

		disk, err := m.r.ShowDisk(lost.name)
		must(t, err)
		if disk.Former != "alpha" || disk.Created.IsZero() {
			t.Errorf("the new disk shows %+v", disk)
		}
		must(t, m.r.Remove(t.Context(), lost.name))
		c.admit(lost.name, disk.Generation)
		must(t, m.r.Add(t.Context(), lost.name))
		c.propose(m, "b")
		for _, p := range c.peers {
			c.stop(p.Name)
		}

		// The old disk is put back, and first meets the server that knows no better.
		replacement := lost.disk
		lost.disk = old.PutInto(replacement)
		known := c.setRoster(Roster{})
		c.start(lost.name)
		c.start(away.name)
		time.Sleep(10 * time.Second)
		c.setRoster(known)
		for _, p := range c.peers {
			if c.members[p.Name].r == nil {
				c.start(p.Name)
			}
		}
		c.propose(c.leader(), "c")
		time.Sleep(20 * time.Second)
		if got := lost.tape.got(); len(got) > 1 {
			t.Errorf("the replaced disk was given %q", got)
		}
		expectWaits(t, lost, "was replaced by another one")
		expectWaits(t, c.leader(), "is rejected permanently")

		c.stop(lost.name)
		lost.disk = replacement
		c.start(lost.name)
		c.agree([]string{"a", "b", "c"})
	})
}

// New servers start with a longer list of servers than the log has. They found no cluster
// of their own beside the one that serves, and take part once they are let in.
func TestNewServersAreLetIntoACluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.ConfigDigest = fmt.Sprint(len(cfg.Servers)) })
		defer c.close()
		c.propose(c.leader(), "a")
		c.establish()

		alone := c.peers
		c.peers = []Peer{{Name: "lk1", RaftAddr: "lk1"}, {Name: "lk2", RaftAddr: "lk2"}, {Name: "lk3", RaftAddr: "lk3"}}
		for _, name := range []string{"lk2", "lk3"} {
			c.members[name] = &member{name: name, disk: NewMemory()}
			c.start(name)
		}
		time.Sleep(proctest.Size(30*time.Second, time.Minute))
		if m := c.leader(); m.name != "lk1" {
			t.Fatalf("%s leads beside lk1, which knows %v", m.name, alone)
		}

		c.stop("lk1")
		c.start("lk1")
		for _, name := range []string{"lk2", "lk3"} {
			m := c.leader()
			disk, err := m.r.ShowDisk(name)
			must(t, err)
			c.admit(name, disk.Generation)
			must(t, m.r.Add(t.Context(), name))
		}
		c.kill("lk1")
		c.propose(c.leader(), "b")
		c.start("lk1")
		c.agree([]string{"a", "b"})
	})
}

// A record that is missing, or that belongs to an earlier disk, is written again.
func TestMembershipRecordIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		defer c.close()
		c.propose(c.leader(), "a")
		record := func() []byte { return c.members["lk1"].disk.data.Member[memstore.MemberFile+".json"] }
		if record() != nil {
			t.Error("there is a record although the log has no roster yet")
		}
		c.establish()
		c.stop("lk1")
		delete(c.members["lk1"].disk.data.Member, memstore.MemberFile+".json")
		c.start("lk1")
		time.Sleep(2 * link.RosterPoll)
		c.stop("lk1")
		if record() == nil {
			t.Error("there is no record")
		}
	})
}
