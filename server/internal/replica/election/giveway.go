package election

import (
	"errors"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"
)

// raft takes each answer for progress. This file has the rules by which a server that can commit nothing lets another one lead.

// errGivesWay fails the pre-votes of a server before Transport.standsFrom.
var errGivesWay = errors.New("this server leaves the election to the others, since its last one has led to nothing")

// givesWay reports whether this server must not stand yet.
func (t *Transport) givesWay() bool {
	return time.Now().Before(t.standsFrom) && t.standing.stoodInVain(t.cfg.Server)
}

// holdBack returns when the answer of a doubtful follower changes nothing any more, since
// all entries in the request are committed, or when it has become trusted. A leader that
// only doubtful followers hear must not go on as if it had a majority: it is told of a
// newer term. So is one whose other followers have stopped storing entries.
func (t *Transport) holdBack(id raft.ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	var last uint64
	if n := len(args.Entries); n > 0 && resp.Success {
		last = args.Entries[n-1].Index
	}

	var progress uint64
	progressAt := time.Now()
	for {
		sendsSnapshot := t.snapshots.Load() > 0 // its receiver could not vote
		if now := t.stored(args.Term, last) + t.installed.Load(); now > progress {
			progress, progressAt = now, time.Now()
		}
		r := t.raft.Load()
		c, ok := t.Contact(string(id), args.Term)
		switch {
		case r == nil || !ok || r.State() != raft.Leader:
			return raft.ErrNotLeader
		case t.leaseLost(args.Term):
			t.cfg.Log.Warn("leadership given up, only servers answer that have to catch up first", slog.String("server", t.cfg.Server), slog.Uint64("term", args.Term))
			t.giveUp(args.Term, resp)
			return nil
		case r.CommitIndex() >= last, c.Counts && c.Match >= last:
			return nil
		case lastTerm(args) == args.Term && t.isOnMajority(args.Term, last):
			return nil // raft raises its commit index only between its own writes, and may skip that several times
		case time.Since(progressAt) > t.cfg.RPCTimeout && !sendsSnapshot:
			t.cfg.Log.Warn("leadership given up, the servers with a vote store no entries", slog.String("server", t.cfg.Server), slog.Uint64("term", args.Term))
			t.giveUp(args.Term, resp)
			return nil
		}

		select {
		case <-time.After(CommitPoll):
		case <-t.stop:
			return raft.ErrTransportShutdown
		}
	}
}

// isOnMajority reports whether the voters that count and have stored an entry are a majority with this leader. That commits an
// entry of its term.
func (t *Transport) isOnMajority(term, index uint64) bool {
	others, voters := t.Others()
	have := voters - len(others)
	for _, o := range others {
		if c, ok := t.Contact(o.Name, term); ok && c.Counts && c.Match >= index {
			have++
		}
	}
	return have > voters/2
}

// giveUp makes raft step down when it gets resp. A server that stores nothing may still vote, also between its restarts, so
// the next election is a complete one if it can be.
func (t *Transport) giveUp(term uint64, resp *raft.AppendEntriesResponse) {
	t.standing.setStall(&stall{committed: t.ahead.committed()})
	resp.Term = term + 1
}

// leaseLost reports whether the leader of a term has been without a majority that counts
// for longer than the lease.
func (t *Transport) leaseLost(term uint64) bool {
	others, voters := t.Others()
	lease := t.cfg.LeaderLease + t.Pace().RoundTrips(FirstRequest)
	return t.age(term) > lease && voters-len(others)+t.heardWithin(others, term, lease) <= voters/2
}
