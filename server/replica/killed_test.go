package replica

import (
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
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
	logStore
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
	return k.around(func() error { return k.logStore.StoreLogs(logs) })
}

func (k killedLog) DeleteRange(lo, hi uint64) error {
	return k.around(func() error { return k.logStore.DeleteRange(lo, hi) })
}

// follow makes raft's writes for a follower that votes for a candidate, and then takes its entries from an index on.
func follow(log *markedLog, stable raft.StableStore, term uint64, candidate string, from, last uint64) error {
	err := errors.Join(
		stable.SetUint64([]byte(raftTermKey), term),
		stable.SetUint64([]byte(raftVoteTermKey), term),
		stable.Set([]byte(raftVoteKey), []byte(candidate)),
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
		g, k := newGuard(m.cfg, nil), &killer{1000}
		log := &markedLog{&guardedLog{g, killedLog{d.log, k}, false}, s, d.end, func(*raft.Log) {}, func(uint64) {}}
		stable := &orderedVotes{StableStore: &markedStable{&guardedStable{g, killedStable{d.stable, k}}, s}}
		must(t, follow(log, stable, 4, "lk2", 1, 0))

		k.left = instant
		ended := make(chan error, 1)
		go func() {
			defer close(ended)
			ended <- follow(log, stable, 5, "lk3", 4, 5)
		}()
		var err error
		err, finished = <-ended
		must(t, errors.Join(err, s.keeper.close(), d.close()))

		s, d = m.start(t)
		if !s.trusted() {
			t.Errorf("killed at instant %d: doubtful because %s", instant, s.doubt())
		}
		term, _ := d.stable.GetUint64([]byte(raftVoteTermKey))
		candidate, _ := d.stable.Get([]byte(raftVoteKey))
		if vote := fmt.Sprintf("%s in %d", candidate, term); vote == "lk2 in 5" || finished && vote != "lk3 in 5" {
			t.Errorf("killed at instant %d: the disk has a vote for %s", instant, vote)
		}
		must(t, errors.Join(s.keeper.close(), d.close()))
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
	if string(key) == raftVoteKey {
		w.hasVoted = true
	}
	return w.StableStore.Set(key, val)
}

func (w *voteWatcher) SetUint64(key []byte, val uint64) error {
	if string(key) == raftVoteTermKey {
		if term, _ := w.GetUint64([]byte(raftTermKey)); !w.hasVoted || term != val {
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
			cfg.hooks.faults = func(d *disk) { d.stable = &voteWatcher{StableStore: d.stable, t: t, votes: &votes} }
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
	g := newGuard(m.cfg, func(error) {})
	log := &markedLog{&guardedLog{g, d.log, false}, s, d.end, func(*raft.Log) {}, func(uint64) { g.poison(errors.New("disk failed")) }}
	must(t, follow(log, d.stable, 4, "lk2", 1, 0))
	g.running.Store(true)
	close(g.released)
	if err := log.DeleteRange(5, 5); !errors.Is(err, ErrPoisoned) || s.end() != (position{4, 5}) {
		t.Errorf("the mark ends at %v after: %v", s.end(), err)
	}
}
