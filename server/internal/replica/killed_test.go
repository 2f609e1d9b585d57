package replica

import (
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/storage"
)

// killer ends the calling goroutine at one of the instants before and after each write, as SIGKILL ends a process.
type killer struct {
	left int // instants until the kill
}

type killedStable struct {
	raft.StableStore
	*killer
}

type killedLog struct {
	storage.Log
	*killer
}

func (k *killer) around(write func() error) error {
	instant := func() {
		if k.left--; k.left < 0 {
			runtime.Goexit()
		}
	}
	instant()
	defer instant()
	return write()
}

func (k killedStable) Set(key, val []byte) error {
	return k.around(func() error { return k.StableStore.Set(key, val) })
}

func (k killedStable) SetUint64(key []byte, val uint64) error {
	return k.around(func() error { return k.StableStore.SetUint64(key, val) })
}

func (k killedLog) StoreLogs(logs []*raft.Log) error {
	return k.around(func() error { return k.Log.StoreLogs(logs) })
}

func (k killedLog) DeleteRange(lo, hi uint64) error {
	return k.around(func() error { return k.Log.DeleteRange(lo, hi) })
}

// follow makes raft's writes for a follower that votes for a candidate, and then takes its entries from an index on.
func follow(log *election.MarkedLog, stable raft.StableStore, term uint64, candidate string, from, last uint64) error {
	err := errors.Join(
		stable.SetUint64([]byte(storage.TermKey), term),
		stable.SetUint64([]byte(storage.VoteTermKey), term),
		stable.Set([]byte(storage.VoteKey), []byte(candidate)),
	)
	if from <= last {
		err = errors.Join(err, log.DeleteRange(from, last))
	}
	for i := range uint64(5) {
		err = errors.Join(err, log.StoreLog(&raft.Log{Index: from + i, Term: term, Type: raft.LogNoop}))
	}
	return err
}

// A killed process has forgotten nothing. Nor may its disk show a vote that it never gave: raft would repeat that vote
// without comparing the logs.
func TestKilled_DuringAnElection(t *testing.T) {
	for instant, finished := 0, false; !finished; instant++ {
		m := &markedDisk{
			mem: NewMemory(),
			cfg: Config{Cluster: "alpha", Server: "lk1", Dir: "data", MarkDir: t.TempDir(), BootID: "boot", Servers: make([]Peer, 3)}.withDefaults(),
		}
		s, d := m.start(t)
		g, k := guard.New(m.cfg.forGuard(), nil), &killer{1000}
		log := &election.MarkedLog{Log: &guard.Log{Guard: g, Inner: killedLog{d.Log, k}}, Standing: s, End: d.End, Begin: func(*raft.Log) {}, Removed: func(uint64) {}}
		stable := &storage.OrderedVotes{StableStore: &election.MarkedStable{Stable: &guard.Stable{Guard: g, Inner: killedStable{d.Stable, k}}, Standing: s}}
		must(t, follow(log, stable, 4, "lk2", 1, 0))

		k.left = instant
		ended := make(chan error, 1)
		go func() {
			defer close(ended)
			ended <- follow(log, stable, 5, "lk3", 4, 5)
		}()
		var err error
		err, finished = <-ended
		must(t, errors.Join(err, s.Close(), d.Close()))

		s, d = m.start(t)
		if !s.Trusted() {
			t.Errorf("killed at instant %d: doubtful because %s", instant, s.Doubt())
		}
		term, _ := d.Stable.GetUint64([]byte(storage.VoteTermKey))
		candidate, _ := d.Stable.Get([]byte(storage.VoteKey))
		if vote := fmt.Sprintf("%s in %d", candidate, term); vote == "lk2 in 5" || finished && vote != "lk3 in 5" {
			t.Errorf("killed at instant %d: the disk has a vote for %s", instant, vote)
		}
		must(t, errors.Join(s.Close(), d.Close()))
	}
}

// voteWatcher counts the votes of a server, and fails a test if the term of one is written before its candidate.
type voteWatcher struct {
	raft.StableStore
	t        *testing.T
	votes    *atomic.Int32
	hasVoted bool // a candidate was written, and its term not yet
}

func (w *voteWatcher) Set(key, val []byte) error {
	if string(key) == storage.VoteKey {
		w.hasVoted = true
	}
	return w.StableStore.Set(key, val)
}

func (w *voteWatcher) SetUint64(key []byte, val uint64) error {
	if string(key) == storage.VoteTermKey {
		if term, _ := w.GetUint64([]byte(storage.TermKey)); !w.hasVoted || term != val {
			w.t.Errorf("a vote of term %d is written in term %d; with a candidate: %v", val, term, w.hasVoted)
		}
		w.hasVoted = false
		w.votes.Add(1)
	}
	return w.StableStore.SetUint64(key, val)
}

// TestKilled_RaftWritesVotesAsAssumed checks follow and orderedVotes against raft.
func TestKilled_RaftWritesVotesAsAssumed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var votes atomic.Int32
		c := newCluster(t, 3, func(cfg *Config) {
			cfg.hooks.faults = func(d *disk.Disk) { d.Stable = &voteWatcher{StableStore: d.Stable, t: t, votes: &votes} }
		})
		defer c.close()
		c.kill(c.leader().name)
		c.propose(c.leader(), "a")
		if votes.Load() < 4 {
			t.Errorf("%d votes in two elections", votes.Load())
		}
	})
}

// A poisoned store invents the entries that raft reads. The mark must not take one for the end of the log.
func TestMark_KeepsItsEndWhenATruncationFails(t *testing.T) {
	m := &markedDisk{mem: NewMemory(), cfg: Config{Cluster: "alpha", Server: "lk1", Dir: "data", Servers: make([]Peer, 3)}.withDefaults()}
	s, d := m.start(t)
	g := guard.New(m.cfg.forGuard(), func(error) {})
	log := &election.MarkedLog{Log: &guard.Log{Guard: g, Inner: d.Log}, Standing: s, End: d.End, Begin: func(*raft.Log) {}, Removed: func(uint64) { g.Poison(errors.New("disk failed")) }}
	must(t, follow(log, d.Stable, 4, "lk2", 1, 0))
	g.Running.Store(true)
	g.ReleaseParked()
	if err := log.DeleteRange(5, 5); !errors.Is(err, ErrPoisoned) || s.End() != (storage.Position{Term: 4, Index: 5}) {
		t.Errorf("the mark ends at %v after: %v", s.End(), err)
	}
}
