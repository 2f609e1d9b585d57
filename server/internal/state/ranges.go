package state

import (
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
)

// asRange returns a request for byte ranges as the lock table takes it.
func (req *Request) asRange() lock.RangeRequest {
	r := lock.RangeRequest{
		ID: req.Lock, Lockspace: req.Lockspace, Name: req.Name, Owner: req.Range.Owner,
		Span:  byterange.Span{Start: req.Range.Start, End: req.Range.End},
		Flags: req.Flags, After: req.Range.After, Skip: req.Range.Skip, Timeout: req.Timeout,
	}
	if req.Mode == lock.EX {
		r.Kind = byterange.Write
	}
	return r
}

// rangeRequest carries out a request for byte ranges.
func (s *State) rangeRequest(session lock.Session, req *Request) lock.Reply {
	r := req.asRange()
	switch {
	case req.Op == OpRangeUnlock && req.Mode == lock.NL:
		return s.locks.RangeUnlock(session, r)
	case req.Op == OpRangeClose && req.Mode == lock.NL:
		return s.locks.RangeClose(session, r)
	case req.Mode != lock.PR && req.Mode != lock.EX:
		return lock.Reply{Reason: reason.Invalid}
	}

	switch req.Op {
	case OpRangeLock:
		return s.locks.RangeLock(session, r)
	case OpRangeTest:
		return s.locks.RangeTest(session, r)
	default:
		return lock.Reply{Reason: reason.Invalid}
	}
}
