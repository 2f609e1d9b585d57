package election

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

// followers is what a leader knows of the other servers in its present term.
type followers struct {
	mu      sync.Mutex
	term    uint64
	since   time.Time // when the term began here
	settled bool      // an entry of this term is committed and applied here
	known   map[raft.ServerID]Contact
	// outdated: a server has answered with a newer term.
	outdated bool
}

// Contact is what a leader knows of one follower.
type Contact struct {
	When  time.Time // last answer
	Asked time.Time // when the newest request was begun whose acknowledgement counted
	lease time.Time // when that acknowledgement came
	Match uint64    // the follower's log agrees with the leader's up to here
	// Current: the follower's present start has accepted a request that ends with an entry of this term.
	Current bool

	Applied, Digest uint64           // as in answerNote
	Node            bool             // as in answerNote
	Seen            storage.Position // as in answerNote
	Reach           ReachReport      // as in answerNote
	Sync            time.Duration    // as in answerNote
	Boot            Boot             // as in answerNote
	Closer          bool             // as in answerNote

	start   uint64          // number of the follower's present start
	startID storage.StartID // its ID
	first   time.Time       // when this start was first heard of
	Trusted bool
	Counts  bool
	// Newcomer is as in Standing.
	Newcomer bool
	full     bool             // its disk
	Shown    storage.Position // where its log ended before it took anything in this term
	Greeted  bool             // shown is known
	// owed is how far an earlier start had acknowledged. raft may have counted that, so
	// a follower that has forgotten some of it must have all of it again.
	owed uint64
	// goal is the commit index of the moment at which only entries were missing for this start to be trusted, 0 until
	// then. It does not move: under load a distant follower never has all that is committed.
	goal uint64
}

// errOldStart: the answer comes from a process that has been replaced since.
var errOldStart = errors.New("answer of an earlier start of the server")

// enter begins a new term, if it is one.
func (f *followers) enter(term uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if term > f.term || f.known == nil {
		f.term, f.since, f.settled, f.outdated = term, time.Now(), false, false
		f.known = map[raft.ServerID]Contact{}
	}
}

// record takes the answer to a request that was begun at the given time. An error says
// that raft must not see the answer.
func (f *followers) record(id raft.ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, n answerNote, begun time.Time) error {
	f.enter(args.Term)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term > args.Term || resp.Term > args.Term {
		f.outdated = f.outdated || f.term == args.Term
		return nil
	}

	now := time.Now()
	c, ok := f.known[id]
	if n.Start < c.start {
		return errOldStart
	}
	// A server that has not stored this term may still be writing entries of an earlier one. With a full disk it cannot.
	if !c.Greeted && (n.Term >= args.Term || n.Space.Full()) {
		c.Shown, c.Greeted = n.End, true
	}
	if n.Start > c.start || !ok {
		c.start, c.startID, c.first, c.goal, c.Current = n.Start, n.StartID, now, 0, false
		if !n.Trusted {
			c.owed, c.Match = max(c.owed, c.Match), 0
		}
	}

	c.When, c.Trusted, c.Counts, c.full = now, n.Trusted, n.Counts, n.Space.Full()
	c.Applied, c.Digest, c.Node, c.Seen = n.Applied, n.Digest, n.Node, n.Seen
	c.Reach, c.Sync, c.Newcomer, c.Boot, c.Closer = n.Reach, n.Sync, n.Newcomer, n.Boot, n.Closer
	if n.Counts {
		c.lease = now
		if begun.After(c.Asked) {
			c.Asked = begun
		}
	}

	if resp.Success {
		// A heartbeat carries no previous entry and proves no match.
		c.Match = max(c.Match, args.PrevLogEntry+uint64(len(args.Entries)))
		c.Current = c.Current || lastTerm(args) == args.Term
	}
	f.known[id] = c
	return nil
}

// lastTerm returns the term of the entry at which a request ends, 0 for a heartbeat.
func lastTerm(args *raft.AppendEntriesRequest) uint64 {
	if n := len(args.Entries); n > 0 {
		return args.Entries[n-1].Term
	}
	return args.PrevLogTerm
}

// hasReached reports whether a start of a follower has all entries up to its goal, and all that it owes. The first call
// sets the goal to committed.
func (f *followers) hasReached(id raft.ServerID, term, start, committed uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	c, ok := f.known[id]
	if !ok || f.term != term || c.start != start {
		return false
	}
	if c.goal == 0 {
		c.goal = committed
		f.known[id] = c
	}
	return c.Match >= max(c.goal, c.owed)
}

// forget drops what is known of a follower: its next disk begins with nothing, and counts
// its starts from 1.
func (f *followers) forget(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.known, raft.ServerID(name))
}

// Contact returns what is known of a follower in the given term.
func (f *followers) Contact(name string, term uint64) (Contact, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c, ok := f.known[raft.ServerID(name)]
	return c, ok && f.term == term
}

// isWorthAsking reports whether a follower has answered since a time and can store entries, or any server with a newer term.
// raft ignores the term in the answer to a heartbeat: only another request makes it step down.
func (f *followers) isWorthAsking(id raft.ServerID, term uint64, since time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.term == term && (f.outdated || f.known[id].When.After(since) && !f.known[id].full)
}

// AskedSince counts the followers among peers whose acknowledgement counted, in the given
// term, for a request begun at `since` or later.
func (f *followers) AskedSince(peers []Peer, term uint64, since time.Time) int {
	n := 0
	for _, p := range peers {
		if c, ok := f.Contact(p.Name, term); ok && !c.Asked.IsZero() && !c.Asked.Before(since) {
			n++
		}
	}
	return n
}

// heardWithin counts the followers among peers whose acknowledgement counted within d.
func (f *followers) heardWithin(peers []Peer, term uint64, d time.Duration) int {
	n := 0
	for _, p := range peers {
		if c, ok := f.Contact(p.Name, term); ok && time.Since(c.lease) <= d {
			n++
		}
	}
	return n
}

// stored returns a number that grows while followers that count store entries up to an index.
func (f *followers) stored(term, index uint64) (sum uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.known {
		if c.Counts && f.term == term {
			sum += min(c.Match, index)
		}
	}
	return sum
}

// age is how long this server has been in the given term as its leader.
func (f *followers) age(term uint64) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term != term {
		return 0
	}
	return time.Since(f.since)
}

// Settle records that an entry of the term is committed and applied.
func (f *followers) Settle(term uint64) {
	f.enter(term)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term == term {
		f.settled = true
	}
}

// IsSettled reports whether Settle was called for the present term.
func (f *followers) IsSettled(term uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.settled && f.term == term
}

// slowestSync returns the longest Sync that a follower has reported within a time.
func (f *followers) slowestSync(within time.Duration) (slowest time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.known {
		if time.Since(c.When) < within {
			slowest = max(slowest, c.Sync)
		}
	}
	return slowest
}
