package election

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// checksPerLease is how often within raft's lease an unanswered heartbeat is looked at.
const checksPerLease = 4

// heartbeats has the heartbeats that raft no longer waits for, at most one for each follower.
type heartbeats struct {
	overdue sync.Map // *heartbeat by raft.ServerID
	sending sync.WaitGroup
}

// heartbeat is one request. resp and err are valid once done is closed.
type heartbeat struct {
	args raft.AppendEntriesRequest
	resp raft.AppendEntriesResponse
	err  error
	done chan struct{}
}

func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.LeaderCommitIndex == 0
}

// heartbeat stretches raft's lease, which is fixed at its start, to Pace.Lease: until then raft is told that an overdue heartbeat
// has succeeded. That only delays its stepping down. A heartbeat commits nothing, and a leader is confirmed by the real
// answers alone (AskedSince).
func (t *Transport) heartbeat(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	h := t.takeOverdue(id, args.Term)
	if h == nil {
		h = &heartbeat{args: *args, done: make(chan struct{})}
		t.heartbeats.sending.Add(1)
		t.ahead.crew.run(func() {
			defer t.heartbeats.sending.Done()
			defer close(h.done)
			h.err = t.ahead.append(id, target, &h.args, &h.resp)
		})
	}

	for {
		select {
		case <-h.done:
			*resp = h.resp
			return h.err
		case <-time.After(t.cfg.LeaderLease / checksPerLease):
		}
		if t.silence(id, args.Term)+t.cfg.LeaderLease <= t.Pace().Lease() {
			t.heartbeats.overdue.Store(id, h)
			*resp = raft.AppendEntriesResponse{Term: args.Term, Success: true}
			return nil
		}
	}
}

// takeOverdue returns the heartbeat of a term that a follower has not answered yet, nil if there is none.
func (t *Transport) takeOverdue(id raft.ServerID, term uint64) *heartbeat {
	stored, _ := t.heartbeats.overdue.LoadAndDelete(id)
	h, found := stored.(*heartbeat)
	if !found || h.args.Term != term {
		return nil
	}
	select {
	case <-h.done:
		return nil
	default:
		return h
	}
}

// silence returns for how long a follower has given no answer that counts in a term.
func (t *Transport) silence(id raft.ServerID, term uint64) time.Duration {
	if c, known := t.Contact(string(id), term); known && !c.lease.IsZero() {
		return time.Since(c.lease)
	}
	return t.age(term)
}
