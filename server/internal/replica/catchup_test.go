//go:build e2e

package replica

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/memstore"
	"lock_gulmd/server/internal/replica/storage"
)

// step is a point on a follower's way from a snapshot that arrives to the entries behind it.
type step string

const (
	receiving    step = "receiving the snapshot"
	opening      step = "opening the snapshot"
	resetting    step = "removing the old log"
	appendingOne step = "storing the first entries"
)

// trap calls a function once, when a server reaches a step. An error fails the store call.
type trap struct {
	server string
	at     step
	do     func() error
}

// lagging is a cluster whose leader takes snapshots early, and a follower that will miss some.
type lagging struct {
	*storedCluster
	lead, lag, third *member
	want             []string
	trap             atomic.Pointer[trap]
	unreadable       atomic.Uint64 // index of an entry that lag cannot read, or 0
	perWrite         atomic.Int64  // time that each write of a received snapshot takes at lag
}

func newLagging(t *testing.T, store string) *lagging {
	t.Helper()
	c := &lagging{}
	c.storedCluster = newStoredCluster(t, store, func(cfg *Config) {
		cfg.SnapshotThreshold, cfg.SnapshotInterval, cfg.TrailingLogs, cfg.MaxInFlight = 20, time.Second, 16, 8
		server := cfg.Server
		cfg.hooks.faults = func(d *disk.Disk) {
			d.Log, d.Snaps = trappedLog{d.Log, c, server}, trappedSnaps{d.Snaps, c, server}
		}
	})
	c.lead = c.leader()
	c.lag, c.third = c.others(c.lead)[0], c.others(c.lead)[1]
	c.commit(5)
	c.agree(c.want)
	return c
}

func (c *lagging) reach(server string, at step) error {
	if p := c.trap.Load(); p != nil && p.server == server && p.at == at && c.trap.CompareAndSwap(p, nil) {
		return p.do()
	}
	return nil
}

type trappedLog struct {
	storage.Log
	c      *lagging
	server string
}

func (l trappedLog) DeleteRange(lo, hi uint64) error {
	if err := l.c.reach(l.server, resetting); err != nil {
		return err
	}
	return l.Log.DeleteRange(lo, hi)
}

func (l trappedLog) GetLog(index uint64, entry *raft.Log) error {
	if index > 0 && index == l.c.unreadable.Load() && l.server == l.c.lag.name {
		return syscall.EIO
	}
	return l.Log.GetLog(index, entry)
}

func (l trappedLog) StoreLogs(logs []*raft.Log) error {
	return errors.Join(l.Log.StoreLogs(logs), l.c.reach(l.server, appendingOne))
}

type trappedSnaps struct {
	raft.SnapshotStore
	c      *lagging
	server string
}

func (s trappedSnaps) Create(v raft.SnapshotVersion, index, term uint64, conf raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, conf, at, t)
	return trappedSink{sink, s}, err
}

func (s trappedSnaps) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := s.c.reach(s.server, opening); err != nil {
		return nil, nil, err
	}
	return s.SnapshotStore.Open(id)
}

type trappedSink struct {
	raft.SnapshotSink
	of trappedSnaps
}

func (s trappedSink) Write(p []byte) (int, error) {
	if err := s.of.c.reach(s.of.server, receiving); err != nil {
		return 0, err
	}
	if d := s.of.c.perWrite.Load(); d > 0 && s.of.server == s.of.c.lag.name {
		time.Sleep(time.Duration(d))
	}
	return s.SnapshotSink.Write(p)
}

// commit commits n commands. A hundred make a snapshot that is larger than raft's network buffers.
func (c *lagging) commit(n int) {
	c.t.Helper()
	for range n {
		command := fmt.Sprint("c", len(c.want), strings.Repeat(".", 8<<10))
		c.propose(c.lead, command)
		c.want = append(c.want, command)
	}
}

// outrun commits so much that the leader's log no longer reaches back to that of lag. A few entries follow
// the leader's snapshot.
func (c *lagging) outrun() {
	c.t.Helper()
	c.commit(logCache + 10)
	time.Sleep(5 * time.Second)
	c.commit(3)
}

// caughtUp checks that lag has everything, that it counts for the majority, and that its disk starts again.
func (c *lagging) caughtUp() {
	c.t.Helper()
	c.agree(c.want)
	c.awaitTrust()
	for _, m := range c.members {
		if len(m.fatal) > 0 {
			c.t.Fatalf("%s has ended: %v", m.name, <-m.fatal)
		}
	}
	if c.lag.tape.restored() == 0 {
		c.t.Fatalf("%s has not used a snapshot", c.lag.name)
	}

	c.crash(c.lag.name)
	if s := c.start(c.lag.name).Status(); s.Doubtful {
		c.t.Fatalf("%s is doubtful after a restart: %s", c.lag.name, s.DoubtReason)
	}
	c.agree(c.want)
	c.crash(c.leader().name)
	c.lead = c.leader()
	c.commit(1)
	c.agree(c.want)
}

// ended waits until a server ends by itself and returns why.
func (c *lagging) ended(m *member) error {
	c.t.Helper()
	select {
	case err := <-m.fatal:
		c.kill(m.name)
		return err
	case <-time.After(time.Minute):
		c.t.Fatalf("%s still runs", m.name)
		return nil
	}
}

func (c *lagging) isolate(m *member) { c.wire.isolate(m.name, "lk1", "lk2", "lk3") }

func TestStandby_CatchesUpFromSnapshot(t *testing.T) {
	start := func(c *lagging) { c.start(c.lag.name) }
	for i, away := range []struct {
		how         string
		leave, back func(*lagging)
	}{
		{"stopped", func(c *lagging) { c.stop(c.lag.name) }, start},
		{"killed", func(c *lagging) { c.crash(c.lag.name) }, start},
		{"power-cycled", func(c *lagging) { c.cutPower(c.lag.name) }, start},
		{"partitioned", func(c *lagging) { c.isolate(c.lag) }, func(c *lagging) { c.wire.heal() }},
	} {
		t.Run(away.how, func(t *testing.T) {
			onStoresInTurn(t, i, func(t *testing.T, store string) {
				c := newLagging(t, store)
				defer c.close()
				// The second time its own log begins behind a snapshot.
				for range 2 {
					away.leave(c)
					c.outrun()
					away.back(c)
					c.agree(c.want)
				}
				c.caughtUp()
			})
		})
	}
}

// The leader does not learn how far the standby came. In the last case it repeats the entries behind the snapshot,
// whose predecessor is in no log.
func TestStandby_KilledWhileItCatchesUp(t *testing.T) {
	for i, at := range []step{receiving, opening, resetting, appendingOne} {
		t.Run(string(at), func(t *testing.T) {
			onStoresInTurn(t, i, func(t *testing.T, store string) {
				c := newLagging(t, store)
				defer c.close()
				c.crash(c.lag.name)
				c.outrun()

				killed, started := errors.New("killed"), make(chan *Replica, 1)
				c.trap.Store(&trap{c.lag.name, at, func() error {
					(<-started).Fail(killed)
					return killed
				}})
				started <- c.start(c.lag.name)
				if err := c.ended(c.lag); !errors.Is(err, killed) {
					t.Fatal(err)
				}
				c.start(c.lag.name)
				c.agree(c.want)
				time.Sleep(proctest.Size(15*time.Second, time.Minute))
				if n := c.lag.tape.restored(); n != 1 {
					t.Errorf("restored %d times, want 1", n)
				}
				c.caughtUp()
			})
		})
	}
}

func TestStandby_StopsIfItCannotReadTheSnapshotBack(t *testing.T) {
	onStoresInTurn(t, 0, func(t *testing.T, store string) {
		c := newLagging(t, store)
		defer c.close()
		c.crash(c.lag.name)
		c.outrun()
		c.trap.Store(&trap{c.lag.name, opening, func() error { return syscall.EIO }})
		c.start(c.lag.name)
		if err := c.ended(c.lag); !strings.Contains(err.Error(), syscall.EIO.Error()) {
			t.Fatal(err)
		}
		c.start(c.lag.name)
		c.caughtUp()
	})
}

// raft reads a snapshot on the goroutine that also votes, without a deadline.
func TestStandby_VotesAfterTheLeaderHangsDuringATransfer(t *testing.T) {
	onStoresInTurn(t, 1, func(t *testing.T, store string) {
		c := newLagging(t, store)
		defer c.close()
		c.crash(c.lag.name)
		c.outrun()

		old, cut := c.lead, make(chan time.Time, 1)
		c.trap.Store(&trap{c.lag.name, receiving, func() error {
			c.isolate(old)
			cut <- time.Now()
			return nil
		}})
		c.start(c.lag.name)
		since := <-cut
		for !c.third.r.Status().Leading {
			if time.Since(since) > DefaultExpiry {
				t.Fatal("no other leader within the expiry time")
			}
			time.Sleep(10 * time.Millisecond)
		}
		c.lead = c.third
		c.commit(1)
		c.wire.heal()
		c.caughtUp()
	})
}

// A request that is still being handled must not find the stores closed, which would end the process as after a fault.
func TestStandby_StopsCleanlyDuringATransfer(t *testing.T) {
	for i, at := range []step{receiving, opening, resetting, appendingOne} {
		t.Run(string(at), func(t *testing.T) {
			onStoresInTurn(t, i+1, func(t *testing.T, store string) {
				c := newLagging(t, store)
				defer c.close()
				c.crash(c.lag.name)
				c.outrun()
				reached := make(chan struct{})
				c.trap.Store(&trap{c.lag.name, at, func() error { close(reached); time.Sleep(time.Second); return nil }})
				c.start(c.lag.name)
				<-reached
				c.stop(c.lag.name)
				if len(c.lag.fatal) > 0 {
					t.Fatal(<-c.lag.fatal)
				}
				c.start(c.lag.name)
				c.caughtUp()
			})
		})
	}
}

// A standby that the master does not hear is fenced, and would then begin the transfer again.
func TestStandby_IsHeardDuringASlowTransfer(t *testing.T) {
	onStoresInTurn(t, 2, func(t *testing.T, store string) {
		c := newLagging(t, store)
		defer c.close()
		c.crash(c.lag.name)
		c.outrun()

		begun := make(chan time.Time, 1)
		c.trap.Store(&trap{c.lag.name, receiving, func() error { begun <- time.Now(); return nil }})
		c.perWrite.Store(int64(500 * time.Millisecond))
		c.start(c.lag.name)
		since := <-begun
		for time.Sleep(time.Second); c.lag.tape.restored() == 0; time.Sleep(100 * time.Millisecond) {
			if silent := c.silence(c.lag); silent > time.Second || time.Since(since) > time.Minute {
				t.Fatalf("silent for %v, %v after the transfer began", silent, time.Since(since))
			}
		}
		if took := time.Since(since); took < 2*DefaultExpiry {
			t.Fatalf("the transfer took %v only", took)
		}
		time.Sleep(time.Second)
		if allowed := c.lag.r.MasterSilence(); allowed != DefaultHeartbeatTimeout {
			t.Errorf("the transfer was taken for a delay of the network: the leader may be silent for %v", allowed)
		}
		c.perWrite.Store(0)
		c.caughtUp()
	})
}

func TestStandby_IsSilentWhenItsDiskHangsDuringATransfer(t *testing.T) {
	onStoresInTurn(t, 3, func(t *testing.T, store string) {
		c := newLagging(t, store)
		defer c.close()
		c.crash(c.lag.name)
		c.outrun()

		hangs, released := make(chan struct{}), make(chan struct{})
		c.trap.Store(&trap{c.lag.name, receiving, func() error { close(hangs); <-released; return nil }})
		c.start(c.lag.name)
		<-hangs
		time.Sleep(HungAfter + DefaultExpiry + time.Second)
		if silent := c.silence(c.lag); silent < DefaultExpiry {
			t.Errorf("heard %v ago", silent)
		}
		close(released)
		c.caughtUp()
	})
}

// silence returns how long the leader has not heard a server.
func (c *lagging) silence(m *member) time.Duration {
	peers := c.lead.r.Status().Peers
	return peers[slices.IndexFunc(peers, func(p PeerStatus) bool { return p.Name == m.name })].LastContact
}

// holdSnapshot returns a function that sends lag the snapshot that the leader has now.
func (c *lagging) holdSnapshot() (deliver func() error) {
	c.t.Helper()
	r := c.lead.r
	snaps := &storage.SnapStore{Inner: r.disk.Snaps}
	list, err := snaps.List()
	must(c.t, err)
	meta, file, err := snaps.Open(list[0].ID)
	must(c.t, err)
	data, err := io.ReadAll(file)
	must(c.t, errors.Join(err, file.Close()))
	header := r.transport.Header()
	header.Addr = append(header.Addr, 0, 0) // an empty note
	request := &raft.InstallSnapshotRequest{
		RPCHeader: header, SnapshotVersion: meta.Version, Term: r.Status().Term, LastLogIndex: meta.Index, LastLogTerm: meta.Term,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex, Size: meta.Size,
	}
	return func() error {
		var reply raft.InstallSnapshotResponse
		return r.transport.NetworkTransport.InstallSnapshot(raft.ServerID(c.lag.name), raft.ServerAddress(c.lag.name), request, &reply, bytes.NewReader(data))
	}
}

// A paused standby finds requests in its sockets that the leader gave up on long ago. raft would install such a
// snapshot and remove the newer entries, which the standby has acknowledged.
func TestStandby_KeepsItsLogWhenAnOldSnapshotArrivesLate(t *testing.T) {
	onStoresInTurn(t, 4, func(t *testing.T, store string) {
		c := newLagging(t, store)
		defer c.close()
		c.crash(c.lag.name)
		c.outrun()
		first := c.holdSnapshot()
		c.start(c.lag.name)
		c.agree(c.want)
		c.outrun()
		second := c.holdSnapshot()
		c.agree(c.want)

		before, err := c.lag.r.disk.ReadEnds()
		must(t, err)
		must(t, errors.Join(second(), first()))
		after, err := c.lag.r.disk.ReadEnds()
		if err != nil || after != before || c.lag.tape.restored() != 1 {
			t.Errorf("the disk had %+v, now %+v (%v); %d restores", before, after, err, c.lag.tape.restored())
		}
		c.commit(1)
		c.caughtUp()
	})
}

func TestStandby_KeepsItsLogWhenItCannotCompareASnapshot(t *testing.T) {
	onStoresInTurn(t, 5, func(t *testing.T, store string) {
		c := newLagging(t, store)
		defer c.close()
		c.snapshotAt(c.lead)
		late, index := c.holdSnapshot(), c.lead.r.Status().LastIndex
		c.commit(5)
		c.agree(c.want)
		acknowledged := c.lag.r.standing.End()

		c.unreadable.Store(index)
		if late() == nil {
			t.Error("the snapshot was accepted")
		}
		if err := c.ended(c.lag); !errors.Is(err, syscall.EIO) {
			t.Errorf("ended with %v", err)
		}
		c.unreadable.Store(0)
		c.isolate(c.lag)
		if has := c.start(c.lag.name).standing.End(); has != acknowledged {
			t.Errorf("acknowledged %v, has %v", acknowledged, has)
		}
	})
}

// The leader repeats entries that follow a snapshot which is no longer the standby's newest.
func TestStandby_TakesItsOwnSnapshotBeforeTheLeaderHearsOfIt(t *testing.T) {
	onStoresInTurn(t, 6, func(t *testing.T, store string) {
		c := newLagging(t, store)
		defer c.close()
		c.crash(c.lag.name)
		c.outrun()
		c.trap.Store(&trap{c.lag.name, appendingOne, func() error { c.wire.block(c.lag.name, c.lead.name); return nil }})
		c.start(c.lag.name)
		c.agree(c.want)
		c.snapshotAt(c.lag)
		c.crash(c.lag.name)
		c.wire.heal()
		c.start(c.lag.name)
		c.commit(1)
		c.caughtUp()
	})
}

// raft takes whichever snapshot is completed last for the newest.
func TestSnapshot_OlderOneIsNotKept(t *testing.T) {
	snaps := &storage.SnapStore{Inner: memstore.Snapshots{Stores: NewMemory().data}}
	store := func(term, index uint64) error {
		sink, err := snaps.Create(raft.SnapshotVersionMax, index, term, raft.Configuration{}, 1, nil)
		must(t, err)
		return errors.Join(WriteImage(sink, tapeImage{"a"}), sink.Close())
	}
	must(t, store(2, 100))
	if store(2, 99) == nil || store(1, 200) == nil {
		t.Error("an older snapshot was kept")
	}
	must(t, store(3, 50))
	list, err := snaps.List()
	if err != nil || len(list) != 2 || list[0].Index != 50 || list[1].Index != 100 {
		t.Errorf("kept %+v: %v", list, err)
	}
}

func TestStandby_CatchesUpFromSnapshotInDoubt(t *testing.T) {
	onStoresInTurn(t, 7, func(t *testing.T, store string) {
		for _, helpsToElect := range []bool{false, true} {
			c := newLagging(t, store)
			c.cutPower(c.lag.name)
			c.outrun()
			c.cutPower(c.lead.name)
			c.cutPower(c.third.name)

			// One of them is absent, so the election is won in doubt.
			early, late := c.third, c.lag
			if helpsToElect {
				early, late = late, early
			}
			c.start(c.lead.name)
			c.start(early.name)
			c.lead = c.leader()
			c.want = append(c.want, opened+fmt.Sprint([]string{late.name}))
			c.agree(c.want)
			c.start(late.name)
			c.agree(c.want)
			c.awaitTrust()

			c.propose(c.lead, closed)
			c.want = append(c.want, closed)
			c.caughtUp()
			c.close()
		}
	})
}
