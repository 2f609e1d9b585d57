package state

import (
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// Leader is what the state says about an election. The zero value means that there is no leader.
type Leader struct {
	// Unleased: there may be a leader, in a lockspace that is known to have another policy than lease.
	Unleased bool
	// Token, Node and Value are zero with Unsure.
	Token       uint64
	Node, Value string
	// Unsure: there may be a leader or not.
	Unsure bool
}

// lockAndAnnounce carries out an OpLock. The value is recorded with the request, so that the grant alone makes a standby the leader.
func (s *State) lockAndAnnounce(session lock.Session, req *Request) lock.Reply {
	announces := req.Announces && s.Level() >= member.AnnounceLevel
	if announces && !mayAnnounce(req) {
		return lock.Reply{Reason: reason.Invalid}
	}
	reply := s.locks.Lock(session, lock.LockRequest{
		ID: req.Lock, Lockspace: req.Lockspace, Name: req.Name, Mode: req.Mode, Flags: req.Flags,
		WaitOptions: req.WaitOptions, Value: req.Value,
	})
	if announces && reply.Outcome != lock.Refused {
		s.members.Announce(uint64(session), s.locks.Counters().Order, req.Announced)
	}
	return reply
}

// mayAnnounce reports whether a request can carry its value. The locks of a kernel's inodes are no elections.
func mayAnnounce(req *Request) bool {
	if len(req.Announced) == 0 {
		return true
	}
	return len(req.Announced) <= names.MaxAnnounced && req.Mode == lock.EX && req.Flags&(lock.Delegation|lock.Report) == 0
}

// Announced returns the value that came with the request for a lock, "" for none.
func (s *State) Announced(l *lock.LockState) string {
	if l.Granted != lock.EX && l.Requested != lock.EX {
		return ""
	}
	if x, _ := s.members.Session(uint64(l.Session)); x.Announcement.Order == l.Order {
		return x.Announcement.Value
	}
	return ""
}

// Leader returns the leader of the election under a lock. Not for clones.
func (s *State) Leader(lockspace, name string) Leader {
	if s.doubt.Open() {
		return Leader{Unsure: true}
	}
	for sp := range s.locks.Spaces(0) {
		if sp.Name == lockspace {
			leader := s.leaderIn(sp.Number, name)
			leader.Unleased = leader != Leader{} && sp.Policy != retained.PolicyLease
			return leader
		}
	}
	return Leader{}
}

func (s *State) leaderIn(lockspace uint32, name string) Leader {
	l, held := s.locks.Exclusive(lockspace, []byte(name))
	if !held {
		return Leader{}
	}
	x, known := s.members.Session(uint64(l.Session))
	if !known { // its record has gone with it
		e := s.retained.Get(l.Entry)
		return Leader{Unsure: e.Until != retained.Hold && e.Until != retained.Adoption}
	}
	value := s.Announced(&l)
	switch {
	case value == "":
		return Leader{Unsure: x.Job != member.JobWaitUnknown && !x.Announcement.Stated}
	case x.Expired || l.Entry != 0:
		return Leader{Unsure: true}
	}
	return Leader{Token: l.Token, Node: x.Node, Value: value}
}
