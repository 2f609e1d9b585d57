package replica

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"
)

// trustPoll is how often a doubtful leader without followers looks whether it may be
// trusted.
const trustPoll = 100 * time.Millisecond

// watchTrust does a leader's part in making doubtful servers trusted, itself among them.
// While all are trusted it does nothing.
func (r *Replica) watchTrust() {
	for {
		var poll <-chan time.Time
		if !r.standing.Trusted() {
			poll = time.After(trustPoll)
		}
		select {
		case <-r.transport.CaughtUp():
		case <-poll:
		case <-r.stop:
			return
		}

		if l := r.leadershipNow(); l.Leading && r.settleTerm(l.Term) {
			r.trustSelf(l.Term)
		}
	}
}

// settleTerm returns true when an entry of this leader's term is committed and applied
// here. Then all that earlier leaders have committed is, or else a doubt about it.
func (r *Replica) settleTerm(term uint64) bool {
	if r.transport.IsSettled(term) {
		return true
	}
	var err error
	if r.fsm.appliedTerm.Load() == term {
		err = r.VerifyLeader(context.Background()) // a barrier would wait for a slow disk
	} else {
		err = r.callRaft(context.Background(), func() raft.Future { return r.raft.Barrier(0) })
	}
	if now := r.leadershipNow(); err != nil || !now.Leading || now.Term != term {
		return false
	}
	r.transport.Settle(term)
	return true
}

// trustSelf makes a doubtful leader trusted: a majority holds the log that it has.
func (r *Replica) trustSelf(term uint64) {
	if !r.standing.Trusted() && r.standing.Trust(term) {
		r.log.Info("server is trusted again", slog.String("server", r.cfg.Server), slog.Uint64("term", term))
	}
}

// LogEnd is the last entry that a server's log showed.
type LogEnd struct {
	Term  uint64
	Index uint64
	// Ours: this leader has the same entry there, so the other log held
	// nothing up to Index that this one lacks, and nothing after it.
	Ours bool
}

// ShownLog returns where the log of the server called name ended before it took
// anything from this leader in its present term. ok is false if this server does not
// lead or the other one has not answered it in this term. It is also false if the server
// was removed or added in this term: a new disk does not show what the old one had.
func (r *Replica) ShownLog(name string) (end LogEnd, ok bool) {
	l := r.leadershipNow()
	c, ok := r.transport.Contact(name, l.Term)
	if !ok || !c.Greeted || !l.Leading || r.registry.WasChanged(name, l.Term) {
		return LogEnd{}, false
	}
	end = LogEnd{Term: c.Shown.Term, Index: c.Shown.Index}
	if h, err := r.disk.ReadHistory(); err == nil && end.Index > 0 {
		end.Ours, _ = h.Has(c.Shown) // an entry that cannot be read proves nothing
	}
	return end, true
}
