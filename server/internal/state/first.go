package state

import "lock_gulmd/server/internal/state/lock"

// FirstLevel is the level from which a login can carry requests, so that one log entry starts a job.
const FirstLevel = 7

// applyFirst applies the requests of the login that has created a session, until one is refused. A repeated login must apply none: it
// may be late, and the session may have given their numbers to other requests.
func (s *State) applyFirst(session uint64, first []Request, r *Result) {
	if s.doubt.Open() {
		return
	}
	n, lockspace := s.findNumbers(session), uint32(0)
	for _, req := range first {
		req.Seq, req.Lockspace = n.applied+1, lockspace
		s.mark(r)
		s.applyRequest(n, &req, r)
		s.takeNotes(r)
		reply := &r.Replies[len(r.Replies)-1]
		if reply.Outcome != lock.Joined {
			return
		}
		lockspace = reply.Number
	}
}

// RepeatFirst returns the replies for a repeated login with so many requests. A grant becomes Queued, so that the session learns of it
// on its stream: it may be older than a loss of entries.
func (s *State) RepeatFirst(session uint64, count int) (replies []Reply) {
	n := s.findNumbers(session)
	if n == nil || n.confirmed != 0 {
		return nil
	}
	for _, k := range n.kept[:min(count, len(n.kept))] {
		if k.Outcome == lock.Granted {
			k.Reply = lock.Reply{Outcome: lock.Queued}
		}
		replies = append(replies, Reply{session, k.seq, k.Reply})
	}
	return replies
}
