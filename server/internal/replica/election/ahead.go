package election

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

// aheadMost is how many entries a follower may get before raft asks for them.
const aheadMost = 64

// ahead sends entries to the followers while this leader writes them, so that all disks work at the same time. raft sends
// an entry when the leader has written it: then it gets the answer that has come meanwhile. Only then the
// follower counts, so what is committed is on a majority of the disks as ever.
//
// A follower may thus have an entry that its leader has not written. That is safe, because a leader that fails before the write never
// leads that term again. The answer may be older than raft's request, so it proves only what the follower has, not who leads. Only
// commands are sent like this, since a doubtful leader may replace its no-op.
type ahead struct {
	send func(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error
	// committed returns the commit index.
	committed func() uint64

	crew *crew
	wg   sync.WaitGroup // requests that raft has not asked for

	mu     sync.Mutex
	closed bool
	term   uint64
	// tail has the newest commands of this leader, without a gap.
	tail []*raft.Log
	fed  map[raft.ServerID]*fed
}

// fed is a follower in a term.
type fed struct {
	id     raft.ServerID
	target raft.ServerAddress
	// request is raft's newest one, without entries.
	request raft.AppendEntriesRequest
	// asked is the newest entry that raft has asked to send, sent the newest that was sent. The follower has all
	// up to has, 0 if that is not known, and has given this answer.
	asked  uint64
	sent   storage.Position
	has    uint64
	answer raft.AppendEntriesResponse
	// busy is closed when the request under way has ended; nil if there is none.
	busy chan struct{}
	// polled: raft waits for a request without entries. Sending beside it could need a new connection, for which raft
	// would then wait while the old one is idle. On a slow link the follower would lose its leader meanwhile.
	polled bool
}

// write is called before this server writes entries.
func (a *ahead) write(logs []*raft.Log) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case len(a.fed) == 0:
		return
	case logs[0].Term != a.term: // nothing was sent in this term
		a.tail, a.fed = nil, nil
		return
	case slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type != raft.LogCommand }): // rare
		a.tail = nil
		return
	case len(a.tail) > 0 && a.tail[len(a.tail)-1].Index+1 != logs[0].Index:
		a.tail = nil
	}
	a.tail = append(a.tail, logs...)
	a.tail = slices.Delete(a.tail, 0, max(0, len(a.tail)-aheadMost))
	for _, f := range a.fed {
		if f.busy == nil && !f.polled {
			a.sendNext(f)
		}
	}
}

// append is a request of raft for a follower.
func (a *ahead) append(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(args.Entries) == 0 {
		if !isHeartbeat(args) {
			a.setPolled(id, true)
			defer a.setPolled(id, false)
		}
		err := a.send(id, target, args, resp)
		if err == nil && !resp.Success {
			a.forget(id)
		}
		return err
	}
	last := args.Entries[len(args.Entries)-1]
	a.mu.Lock()
	f := a.follower(id, args.Term)
	f.asked = last.Index
	for f.busy != nil && f.has < last.Index {
		busy := f.busy
		a.mu.Unlock()
		<-busy
		a.mu.Lock()
	}
	if f.has >= last.Index {
		*resp = f.answer
		a.mu.Unlock()
		return nil
	}
	f.target, f.request = target, *args
	f.request.Entries = nil
	f.begin(last)
	a.mu.Unlock()

	err := a.send(id, target, args, resp)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.finish(f, resp, err)
	return err
}

func (a *ahead) setPolled(id raft.ServerID, polled bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if f := a.fed[id]; f != nil {
		f.polled = polled
	}
}

// forget drops what a follower is known to have: it lacks an entry, or gets a new disk.
func (a *ahead) forget(id raft.ServerID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.fed, id)
}

// isBusy reports whether a follower has not answered its newest entries yet.
func (a *ahead) isBusy() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, f := range a.fed {
		if f.busy != nil {
			return true
		}
	}
	return false
}

// close returns when all requests have ended. There are no later ones.
func (a *ahead) close() {
	a.mu.Lock()
	a.closed = true
	a.mu.Unlock()
	a.wg.Wait()
}

// follower returns what is known of a follower in the leader's term.
func (a *ahead) follower(id raft.ServerID, term uint64) *fed {
	if term > a.term || a.fed == nil {
		a.term, a.tail, a.fed = term, nil, map[raft.ServerID]*fed{}
	}
	f := a.fed[id]
	if f == nil || term < a.term {
		f = &fed{id: id}
	}
	if term == a.term {
		a.fed[id] = f
	}
	return f
}

func (f *fed) begin(last *raft.Log) {
	f.sent, f.busy = storage.Position{Term: last.Term, Index: last.Index}, make(chan struct{})
}

// finish takes the answer to the request under way, and sends what follows.
func (a *ahead) finish(f *fed, resp *raft.AppendEntriesResponse, err error) {
	close(f.busy)
	f.busy = nil
	if err != nil || !resp.Success || resp.Term != f.request.Term {
		f.has = 0
		return
	}
	f.has, f.answer = f.sent.Index, *resp
	a.sendNext(f)
}

// sendNext sends a follower what comes next, if this leader writes it or has written it lately. One that raft does not
// feed any more gets nothing.
func (a *ahead) sendNext(f *fed) {
	if a.closed || a.fed[f.id] != f || f.has == 0 || len(a.tail) == 0 || f.has+1 < a.tail[0].Index || f.has >= f.asked+aheadMost {
		return
	}
	next := int(f.has + 1 - a.tail[0].Index)
	if next >= len(a.tail) {
		return
	}
	args := f.request
	args.PrevLogTerm, args.PrevLogEntry, args.LeaderCommitIndex = f.sent.Term, f.sent.Index, a.committed()
	args.Entries = slices.Clone(a.tail[next:])
	f.begin(args.Entries[len(args.Entries)-1])
	a.wg.Add(1)
	a.crew.run(func() {
		defer a.wg.Done()
		var resp raft.AppendEntriesResponse
		err := a.send(f.id, f.target, &args, &resp)
		a.mu.Lock()
		defer a.mu.Unlock()
		a.finish(f, &resp, err)
	})
}
