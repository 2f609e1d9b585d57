package rpc

import (
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

// No request says that a run is skipped. A run whose lock is not free asks for the holders, and then it queues, takes another slot,
// or logs out. So it was skipped if its stream ends after such an answer with neither a grant nor a queued request.

// stillBlockedBy returns the holders of which a session has been told since its last grant or queued request. before are those up to
// these replies.
func stillBlockedBy(before []lock.Holder, replies []state.Reply) []lock.Holder {
	for i := range replies {
		if r := &replies[i]; r.Token != 0 || r.Outcome == lock.Queued {
			before = nil
		} else if len(before) < lock.MaxConflicts {
			before = append(before, r.Holders...)
		}
	}
	return before
}

// noteSkip takes the result of stillBlockedBy at the end of a stream.
func noteSkip(t *master.Term, holders []lock.Holder) {
	for _, h := range holders {
		t.Expiry.NoteSkip(uint64(h.Session))
	}
}
