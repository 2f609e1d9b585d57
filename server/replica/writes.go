package replica

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/replica/internal/election"
	"lock_gulmd/server/replica/internal/storage"
)

// writePoll is how long a heartbeat waits for raft before a write in progress is taken for the reason.
const writePoll = 20 * time.Millisecond

// writes times the writes of raft's main goroutine, which does nothing else meanwhile. Each cause of a delay counts: the
// disk, a truncation or a snapshot that competes with it, or the wait for free space.
type writes struct {
	// began is when the write in progress began, nil if there is none.
	began atomic.Pointer[time.Time]
	// last is how long the last finished write took.
	last atomic.Int64
	// finished counts the writes that have ended.
	finished atomic.Uint64
	// ofTerm: the write in progress stores a newer term.
	ofTerm atomic.Bool
	// storingTerm keeps probeDisk from writing an older term after raft's.
	storingTerm turnstile
}

// turnstile is a mutex whose waiters do not stop the clock of a simulation. The zero value is unlocked.
type turnstile struct {
	once sync.Once
	held chan struct{}
}

func (t *turnstile) Lock() {
	t.once.Do(func() { t.held = make(chan struct{}, 1) })
	t.held <- struct{}{}
}

func (t *turnstile) Unlock() { <-t.held }

func (w *writes) time(write func() error) error {
	began := time.Now()
	w.began.Store(&began)
	err := write()
	w.last.Store(int64(time.Since(began)))
	w.finished.Add(1)
	w.began.Store(nil)
	return err
}

// duration returns how long the last write took, or the one in progress if that is longer already.
func (w *writes) duration() time.Duration {
	took := time.Duration(w.last.Load())
	if began := w.began.Load(); began != nil {
		return max(took, time.Since(*began))
	}
	return took
}

// isPending reports whether a write is in progress that began less than limit ago.
func (w *writes) isPending(limit time.Duration) bool {
	began := w.began.Load()
	return began != nil && time.Since(*began) < limit
}

// askUnlessWriting lets raft answer a heartbeat, unless it is busy with a write. Otherwise slow disks would end the leader's
// lease, and a stall below StoreStallLimit would get the machine fenced. The answer is true: raft stores a newer term before
// it votes in it. To the leader of a term that is not stored yet it is only a sign of life: see relay.acknowledge.
func (c *catchUp) askUnlessWriting(rpc raft.RPC, cmd *raft.AppendEntriesRequest) raft.RPCResponse {
	answer := make(chan raft.RPCResponse, 1)
	go func() { answer <- c.askUnlessFull(rpc) }()
	poll := time.NewTicker(writePoll)
	defer poll.Stop()
	for w := &c.r.writes; ; {
		select {
		case a := <-answer:
			return a
		case <-poll.C:
		}
		leaving := w.ofTerm.Load() // before the term is read, which that write changes
		if term := c.r.standing.Term(); w.isPending(c.r.cfg.StoreStallLimit) && (cmd.Term > term || cmd.Term == term && !leaving) {
			return c.answerHeartbeat(cmd)
		}
	}
}

// timedLog is a log store whose writes are timed.
type timedLog struct {
	*election.MarkedLog
	writes *writes
	// full is called when entries were not stored for lack of space, before raft learns that.
	full func()
}

// StoreLog implements raft.LogStore.
func (s timedLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s timedLog) StoreLogs(logs []*raft.Log) error {
	err := s.writes.time(func() error { return s.MarkedLog.StoreLogs(logs) })
	if storage.IsFull(err) {
		s.full()
	}
	return err
}

// DeleteRange implements raft.LogStore. Another goroutine removes the beginning of the log, which matters only when an append
// waits for it.
func (s timedLog) DeleteRange(lo, hi uint64) error {
	if hi < s.Standing.End().Index {
		return s.MarkedLog.DeleteRange(lo, hi)
	}
	return s.writes.time(func() error { return s.MarkedLog.DeleteRange(lo, hi) })
}

// timedStable is a store of term and vote whose writes are timed.
type timedStable struct {
	raft.StableStore
	writes *writes
	pace   *election.Pace
}

func (s timedStable) time(write func() error) error {
	err := s.writes.time(write)
	s.pace.NoteVoteWrite(time.Duration(s.writes.last.Load()))
	return err
}

// Set implements raft.StableStore.
func (s timedStable) Set(key, val []byte) error {
	return s.time(func() error { return s.StableStore.Set(key, val) })
}

// SetUint64 implements raft.StableStore.
func (s timedStable) SetUint64(key []byte, val uint64) error {
	s.writes.ofTerm.Store(string(key) == storage.TermKey)
	defer s.writes.ofTerm.Store(false)
	return s.time(func() error {
		s.writes.storingTerm.Lock()
		defer s.writes.storingTerm.Unlock()
		return s.StableStore.SetUint64(key, val)
	})
}

// probeDisk stores the present term again, after the entries that are being written. That shows the leader how fast this
// server could vote now.
func (c *catchUp) probeDisk(rpc raft.RPC) raft.RPCResponse {
	return c.inTurn(rpc, func() raft.RPCResponse {
		r := c.r
		r.writes.storingTerm.Lock()
		defer r.writes.storingTerm.Unlock()
		return raft.RPCResponse{Error: r.guard.CallOnce("writing the term", func() error {
			term, err := r.disk.stable.GetUint64([]byte(storage.TermKey))
			if err != nil {
				return err
			}
			return r.disk.stable.SetUint64([]byte(storage.TermKey), term)
		})}
	})
}
