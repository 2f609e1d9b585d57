package state

import (
	"fmt"
	"strings"

	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// MountSpectator is the flag of OpMount for a mount without a journal.
const MountSpectator lock.Flags = 1

// Journals returns the mounts and journals, for reading only.
func (s *State) Journals() *journal.Ledger { return &s.journals }

// Retained returns the retained entries, for reading only.
func (s *State) Retained() *retained.Table { return s.retained }

// Note is a step of a mount or a journal with its lockspace's name.
type Note struct {
	journal.Note
	Space string
}

// takeNotes adds the new notes to a result. It follows each request, because the next one may end the lockspace.
func (s *State) takeNotes(r *Result) {
	for _, n := range s.journals.TakeNotes() {
		r.Notes = append(r.Notes, Note{n, s.locks.Space(n.Lockspace).Name})
	}
}

// journalRequest carries out a request about a mount.
func (s *State) journalRequest(session lock.Session, req *Request) lock.Reply {
	var reply lock.Reply
	switch req.Op {
	case OpMount:
		reply = s.mount(session, req)
	case OpMounted:
		reply = noted(s.journals.AllReplayed(req.Lockspace, uint64(session)))
	case OpRecovered:
		reply = noted(s.journals.Recovered(req.Lockspace, uint64(session), int(req.JID), strings.ToValidUTF8(string(req.Value), "\uFFFD")))
	case OpUnmount:
		reply = noted(s.journals.Unmount(req.Lockspace, uint64(session)))
	default:
		reply = s.withdraw(session, req)
	}

	if reply.Outcome == lock.Noted {
		s.releaseRetained()
		if !s.journals.MayRecover(req.Lockspace, uint64(session)) {
			s.locks.EndRecovery(session, req.Lockspace, reason.NotRecovering)
		}
	}
	return reply
}

// noted is the answer to a request that is done.
func noted(why reason.Reason) lock.Reply {
	if why != reason.None {
		return lock.Reply{Reason: why}
	}
	return lock.Reply{Outcome: lock.Noted}
}

func (s *State) mount(session lock.Session, req *Request) lock.Reply {
	switch {
	case req.Flags&^MountSpectator != 0 || req.Journals > journal.MaxJournals:
		return lock.Reply{Reason: reason.Invalid}
	case !s.locks.Space(req.Lockspace).Joined(session):
		return lock.Reply{Reason: reason.NoLockspace}
	case s.locks.Space(req.Lockspace).Policy == retained.PolicyLease:
		return lock.Reply{Reason: reason.NoProof}
	}

	who, _ := s.members.Session(uint64(session))
	if who.Program.Daemon != 0 && who.Program.OnEnd != member.FenceNode {
		return lock.Reply{Reason: reason.NotProtected}
	}
	_, journals := s.journals.Space(req.Lockspace)
	m, why := s.journals.Mount(journal.MountRequest{
		Lockspace: req.Lockspace, Session: uint64(session), NodeID: member.NodeID{Node: who.Node, Incarnation: who.Incarnation},
		Spectator: req.Flags&MountSpectator != 0, Journals: int(req.Journals),
	})
	if why != reason.None {
		return lock.Reply{Reason: why}
	}
	if !journals {
		s.endRecoveries(req.Lockspace)
	}

	if m.State == journal.Waiting {
		return lock.Reply{Outcome: lock.Queued}
	}
	reply := lock.Reply{Outcome: lock.Mounted, Number: uint32(max(m.JID, 0))}
	if m.State == journal.First {
		reply.Status = lock.FirstMounter
	}
	return reply
}

// endRecoveries is for a lockspace that has journals from now on. Without journals every
// session may pass retained locks; now only those may that replay one.
func (s *State) endRecoveries(lockspace uint32) {
	for _, session := range s.locks.Space(lockspace).Members {
		if !s.journals.MayRecover(lockspace, uint64(session)) {
			s.locks.EndRecovery(session, lockspace, reason.NotRecovering)
		}
	}
}

// checkMounted refuses what a mount forbids, or its lack.
func (s *State) checkMounted(session lock.Session, req *Request) reason.Reason {
	switch req.Op {
	case OpLeave:
		if sp, has := s.journals.Space(req.Lockspace); has {
			if _, mounts := sp.Mount(uint64(session)); mounts {
				return reason.InUse
			}
		}
		return reason.None
	case OpLock, OpConvert:
	default:
		return reason.None
	}
	if req.Flags&lock.Recovery == 0 {
		return reason.None
	}

	lockspace := req.Lockspace
	if req.Op == OpConvert {
		lockspace = s.locks.SpaceOf(session, req.Lock)
	}
	if lockspace != 0 && !s.journals.MayRecover(lockspace, uint64(session)) {
		return reason.NotRecovering
	}
	return reason.None
}

// checkMounts holds the mounts against the sessions.
func (s *State) checkMounts() error {
	if err := s.journals.Check(); err != nil {
		return err
	}
	for _, m := range s.journals.Mounts(func(*journal.Mount) bool { return true }) {
		who, known := s.members.Session(m.Session)
		switch {
		case !known || who.Node != m.Node || who.Incarnation != m.Incarnation || who.Expired:
			return fmt.Errorf("lockspace %d is mounted by session %d, which is not one of incarnation %d of node %s, or has failed",
				m.Lockspace, m.Session, m.Incarnation, m.Node)
		case !s.locks.Space(m.Lockspace).Joined(lock.Session(m.Session)):
			return fmt.Errorf("lockspace %d is mounted by session %d, which has not joined it", m.Lockspace, m.Session)
		case s.locks.Space(m.Lockspace).Policy == retained.PolicyLease:
			return fmt.Errorf("lockspace %d is mounted by session %d, and has leases instead of fences", m.Lockspace, m.Session)
		}
	}
	return nil
}

// checkRetained holds the retained entries against the nodes. One that waits for an event that
// cannot come any more would never be released.
func (s *State) checkRetained() error {
	for i := range s.retained.All() {
		e := &s.retained.All()[i]
		if e.Node == journal.UnknownMounter && e.Until&^retained.Journal == 0 {
			continue
		}
		n, known := s.members.Node(e.Node)
		if !known || e.Incarnation > n.Incarnation || e.Session > s.members.LastSession() {
			return fmt.Errorf("retained entry %d was left by session %d of incarnation %d of node %s, which never existed",
				e.Number, e.Session, e.Incarnation, e.Node)
		}

		expired := n.State == member.Expired && !n.Fence.Revocable && e.Until != retained.Hold
		blocked := e.Until&retained.Blocked != 0
		if expired && !blocked && e.Until != 0 || !expired && e.Until&retained.Fence != 0 {
			return fmt.Errorf("retained entry %d of node %s waits for %#x, and the node is %v", e.Number, e.Node, e.Until, n.State)
		}
		hasRebooted := s.Level() >= bootLevel && e.Until&retained.Operator != 0 && e.Incarnation < n.Incarnation
		if e.Until&(retained.Fence|retained.Operator) != 0 && e.Incarnation > n.Fence.Incarnation && !hasRebooted { // a shutdown is no failure
			return fmt.Errorf("retained entry %d of incarnation %d of node %s waits for %#x, and the last one that failed is %d",
				e.Number, e.Incarnation, e.Node, e.Until, n.Fence.Incarnation)
		}
	}
	return nil
}
