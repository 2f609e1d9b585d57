//go:build e2e

package replica

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/replicatest"
	"lock_gulmd/server/internal/replica/storage"
	"lock_gulmd/server/internal/replica/succession"
)

// busyFollower returns a follower in term 2 whose raft rejects each request after a second.
func busyFollower(u *usedDisk) *catchUp {
	u.restart()
	r := &Replica{cfg: u.cfg, disk: u.Disk, standing: u.standing, guard: guard.New(u.cfg.forGuard(), nil)}
	return newCatchUp(r, func(raft.RPC) raft.RPCResponse {
		time.Sleep(time.Second)
		return raft.RPCResponse{Response: &raft.AppendEntriesResponse{}}
	})
}

func isAccepted(a raft.RPCResponse) bool {
	reply, ok := a.Response.(*raft.AppendEntriesResponse)
	return ok && reply.Success
}

func TestHeartbeat_AnswerInRaftsPlaceConfirmsNoDeposedLeader(t *testing.T) {
	for what, busy := range map[string]func(c *catchUp, term uint64){
		"writing entries": func(c *catchUp, _ uint64) { c.r.writes.Began.Store(new(time.Now())) },
		"full":            func(c *catchUp, _ uint64) { c.r.guard.Room.SetNeeded(1) },
		"installing": func(c *catchUp, term uint64) {
			c.incoming.Store(&incoming{term: term})
			c.incoming.Load().progress.Store(new(time.Now()))
		},
		"writing a newer term": func(c *catchUp, _ uint64) {
			slow := &slowDisk{turn: make(chan struct{}, 1)}
			slow.slowBy(time.Second / 2)
			stable := succession.TimedStable{StableStore: delayedStable{c.r.disk.Stable, slow}, Writes: &c.r.writes, Pace: &election.Pace{}}
			go func() { _ = stable.SetUint64([]byte(storage.TermKey), 3) }()
		},
	} {
		for _, term := range []uint64{1, 2} {
			synctest.Test(t, func(t *testing.T) {
				c := busyFollower(newUsedDisk(t))
				busy(c, term)
				got := isAccepted(c.ask(raft.RPC{Command: &raft.AppendEntriesRequest{Term: term}}))
				if got != (term == 2 && what != "writing a newer term") {
					t.Errorf("%s: the leader of term %d is confirmed: %v", what, term, got)
				}
				time.Sleep(time.Minute) // for raft's answer
			})
		}
	}
}

func TestFullDisk_AcknowledgesNoEntries(t *testing.T) {
	c := busyFollower(newUsedDisk(t))
	c.r.guard.Room.SetNeeded(1)
	for _, entries := range [][]*raft.Log{nil, replicatest.Entries(1, 1, 2)} {
		if a := c.ask(raft.RPC{Command: &raft.AppendEntriesRequest{Term: 2, Entries: entries}}); isAccepted(a) != (entries == nil) {
			t.Errorf("%d entries: %+v", len(entries), a)
		}
	}
}

func TestStandby_CompactedRequestCommitsNothingBeyondIt(t *testing.T) {
	u := newUsedDisk(t)
	u.snapshot(u.sealed(), 2, 5)
	must(t, u.Log.DeleteRange(1, 5))
	request := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 3, PrevLogTerm: 2, Entries: replicatest.Entries(4, 5, 2), LeaderCommitIndex: 10}
	if must(t, busyFollower(u).skipCompacted(request)); request.LeaderCommitIndex != 5 {
		t.Errorf("raft may commit up to entry %d, want 5", request.LeaderCommitIndex)
	}
}

// A new standby has no log whose removal would update the mark.
func TestStandby_RecordsASnapshotBeforeItAcknowledges(t *testing.T) {
	withLeader(t, 1, nil, func(t *testing.T, c *cluster, m *member) {
		c.establish()
		installs := newCatchUp(m.r, func(raft.RPC) raft.RPCResponse {
			return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{Success: true}}
		})
		request := &raft.InstallSnapshotRequest{Term: 9, LastLogTerm: 9, LastLogIndex: 100, ConfigurationIndex: 90}
		must(t, installs.ask(raft.RPC{Command: request, Reader: strings.NewReader("")}).Error)
		record, err := m.r.disk.Member.Load()
		if must(t, err); m.r.standing.End().Index != 100 || record == nil || record.Servers.Index != 90 {
			t.Errorf("the mark ends at %+v, the membership record is %+v", m.r.standing.End(), record)
		}
	})
}

// lockedStable reports a write that a concurrent one could overtake.
type lockedStable struct {
	raft.StableStore
	lock *timing.Turnstile
}

func (s lockedStable) SetUint64(key []byte, val uint64) error {
	if len(s.lock.Held) == 0 {
		return errors.New("the term is written without its lock")
	}
	return s.StableStore.SetUint64(key, val)
}

// A probe writes back the term that it has read. In between raft must not store a newer one.
func TestProbe_ExcludesRaftsWriteOfTheTerm(t *testing.T) {
	c := busyFollower(newUsedDisk(t))
	c.r.transport, c.r.disk.Stable = &election.Transport{}, lockedStable{c.r.disk.Stable, &c.r.writes.StoringTerm}
	must(t, succession.TimedStable{StableStore: c.r.disk.Stable, Writes: &c.r.writes, Pace: &election.Pace{}}.SetUint64([]byte(storage.TermKey), 3))
	must(t, c.probeDisk(raft.RPC{}).Error)
}

// Otherwise a snapshot could replace entries that have arrived since it was compared with the log.
func TestStandby_ChangesItsLogForOneRequestAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := busyFollower(newUsedDisk(t)), time.Now()
		c.r.transport = &election.Transport{}
		var wg sync.WaitGroup
		for _, request := range []any{&raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 10}, &raft.InstallSnapshotRequest{Term: 2, LastLogTerm: 2, LastLogIndex: 5}} {
			wg.Go(func() { c.ask(raft.RPC{Command: request, Reader: strings.NewReader("")}) })
		}
		if wg.Wait(); time.Since(began) != 2*time.Second {
			t.Errorf("two requests of a second each took %v", time.Since(began))
		}
	})
}
