package core

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// spacePhase is the state of a Space.
type spacePhase uint8

const (
	spaceJoining spacePhase = iota
	spaceJoined
	spaceLeaving
	spaceWithdrawing
	spaceLeft
)

// Space is the session's membership in a lockspace.
type Space struct {
	session *Session
	name    string
	owner   SpaceOwner

	// The session's mutex protects the rest.
	phase  spacePhase
	number uint32
	err    error // why joining or leaving failed, or what ended the session
	lease  leaseState
	// joinAbandoned: the caller of Join has returned, so the lockspace is left again.
	joinAbandoned bool
	// answered is closed when JOIN, or LEAVE, is answered.
	answered chan struct{}
}

// Session returns the session that has joined.
func (sp *Space) Session() *Session { return sp.session }

// Name returns the lockspace's name.
func (sp *Space) Name() string { return sp.name }

// Owner returns what Join has got from own.
func (sp *Space) Owner() SpaceOwner { return sp.owner }

// Number returns the servers' number for the lockspace. The mutex is held.
func (sp *Space) Number() uint32 { return sp.number }

// IsJoined reports whether JOIN has succeeded, and no leave has begun. The mutex is held.
func (sp *Space) IsJoined() bool { return sp.phase == spaceJoined }

// IsWithdrawing reports whether BeginWithdrawal has been called, and Remove has not. The mutex is held.
func (sp *Space) IsWithdrawing() bool { return sp.phase == spaceWithdrawing }

// IsLeft reports whether the lockspace is gone. The mutex is held.
func (sp *Space) IsLeft() bool { return sp.phase == spaceLeft }

// Spaces returns the lockspaces by name, for reading only. It includes those that are being joined or left. The mutex is held.
func (s *Session) Spaces() map[string]*Space { return s.spaces }

// Join sends msg, a JOIN, and waits for the answer until ctx ends. lease is 0 for none. own is called under the mutex, before the request
// is queued.
func (s *Session) Join(ctx context.Context, msg *gulmv1.Request, lease time.Duration, own func(*Space) SpaceOwner) (*Space, error) {
	for {
		sp, answered, err := s.startJoin(ctx, msg, lease, own)
		if err != nil {
			return nil, err
		}
		if sp != nil {
			return sp.awaitJoin(ctx, answered)
		}
		select {
		case <-answered:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// startJoin queues the request to join. While the lockspace is being left it queues nothing, and sp is nil.
// answered is closed with the reply to the join or to that leave.
func (s *Session) startJoin(
	ctx context.Context, msg *gulmv1.Request, lease time.Duration, own func(*Space) SpaceOwner,
) (sp *Space, answered <-chan struct{}, err error) {
	slot, err := s.TakeSlot(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer slot.ReleaseUnused()

	s.Mu.Lock()
	defer s.Mu.Unlock()
	name := string(msg.GetName())
	switch old := s.spaces[name]; {
	case s.err != nil:
		return nil, nil, s.err
	case old != nil && (old.phase == spaceLeaving || old.phase == spaceWithdrawing || old.joinAbandoned):
		return nil, old.answered, nil
	case old != nil:
		return nil, nil, gulmerr.New(gulmerr.ErrInUse,
			"this session has joined it already: use that Lockspace, or log in again with Dial for a part of the application on its own")
	}

	sp = &Space{session: s, name: name, lease: leaseState{length: lease}, answered: make(chan struct{})}
	s.spaces[name] = sp
	sp.owner = own(sp)
	s.Pipe.Push(&stream.Request{HasSlot: slot.Use(), Done: sp.handleJoinReply, Msg: msg})
	return sp, sp.answered, nil
}

// awaitJoin waits for the answer to JOIN, until ctx ends.
func (sp *Space) awaitJoin(ctx context.Context, answered <-chan struct{}) (*Space, error) {
	s := sp.session
	select {
	case <-answered:
	case <-ctx.Done():
		s.Mu.Lock()
		sp.joinAbandoned = sp.phase == spaceJoining
		abandoned := sp.joinAbandoned
		s.Mu.Unlock()
		if abandoned {
			return nil, context.Cause(ctx)
		}
	}

	s.Mu.Lock()
	defer s.Mu.Unlock()
	if sp.err != nil && sp.number == 0 {
		return nil, sp.err
	}
	return sp, nil
}

// handleJoinReply takes the reply to JOIN.
func (sp *Space) handleJoinReply(reply *gulmv1.Reply, err error) {
	if err = CheckOutcome(reply, err, gulmv1.Outcome_OUTCOME_JOINED); err != nil {
		sp.Remove(err)
		return
	}
	sp.number = reply.GetNumber()
	if sp.joinAbandoned {
		sp.sendLeave(0) // its reply closes answered
		return
	}
	sp.phase = spaceJoined
	close(sp.answered)
}

// PushLeave queues the request to leave, and returns what is closed with the answer. The mutex is held.
func (sp *Space) PushLeave(flags gulmv1.LeaveFlag) <-chan struct{} {
	sp.answered, sp.err = make(chan struct{}), nil
	sp.sendLeave(flags)
	return sp.answered
}

func (sp *Space) sendLeave(flags gulmv1.LeaveFlag) {
	sp.phase = spaceLeaving
	sp.session.Pipe.Push(&stream.Request{Done: sp.handleLeaveReply, Msg: &gulmv1.Request{
		Op: gulmv1.Op_OP_LEAVE, Lockspace: sp.number, Flags: uint32(flags),
	}})
}

// handleLeaveReply takes the reply to LEAVE. If it refuses, the node stays in the lockspace.
func (sp *Space) handleLeaveReply(reply *gulmv1.Reply, err error) {
	if err = CheckOutcome(reply, err, gulmv1.Outcome_OUTCOME_LEFT); err == nil || sp.joinAbandoned {
		sp.Remove(nil)
		return
	}
	sp.err = err
	sp.phase = spaceJoined
	close(sp.answered)
}

// AwaitLeave waits for the answer to LEAVE, until ctx ends.
func (sp *Space) AwaitLeave(ctx context.Context, answered <-chan struct{}) error {
	select {
	case <-answered:
	case <-ctx.Done():
		return fmt.Errorf("leave lockspace %q: %w", sp.name, context.Cause(ctx))
	}
	sp.session.Mu.Lock()
	defer sp.session.Mu.Unlock()
	if sp.err != nil {
		return fmt.Errorf("leave lockspace %q: %w", sp.name, sp.err)
	}
	return nil
}

// BeginWithdrawal is for a caller that leaves with a WITHDRAW of its own, and calls Remove with the answer. The mutex is held.
func (sp *Space) BeginWithdrawal() { sp.phase, sp.answered = spaceWithdrawing, make(chan struct{}) }

// Remove takes the lockspace out of the tables of the node; err says why, nil after LEAVE. The mutex is held.
func (sp *Space) Remove(err error) {
	if sp.phase == spaceLeft {
		return
	}
	sp.phase, sp.err = spaceLeft, err
	sp.owner.Left()
	if sp.session.spaces[sp.name] == sp {
		delete(sp.session.spaces, sp.name)
	}
	select {
	case <-sp.answered:
	default:
		close(sp.answered)
	}
}

// CheckJoined returns nil if the servers take requests about the lockspace, else why not. The mutex is held.
func (sp *Space) CheckJoined() error {
	switch {
	case sp.session.err != nil:
		return sp.session.err
	case sp.phase != spaceJoined:
		return gulmerr.ErrNoLockspace
	}
	return nil
}

// LockForRequest waits for a slot for a request about the lockspace, and locks the mutex. The
// caller unlocks it with slot.Unlock.
func (sp *Space) LockForRequest(ctx context.Context) (*Slot, error) {
	slot, err := sp.session.TakeSlot(ctx)
	if err != nil {
		return nil, err
	}
	return sp.lockWith(slot)
}

// LockForRelease is LockForRequest for a request that goes on after ctx has ended: it takes no slot then.
func (sp *Space) LockForRelease(ctx context.Context) (*Slot, error) {
	taken, err := sp.session.TakeSlot(ctx)
	if err != nil {
		taken = &Slot{session: sp.session, none: true}
	}
	return sp.lockWith(taken)
}

func (sp *Space) lockWith(slot *Slot) (*Slot, error) {
	sp.session.Mu.Lock()
	if err := sp.CheckJoined(); err != nil {
		slot.Unlock()
		return nil, err
	}
	return slot, nil
}

// Ask sends a request about the lockspace and waits for its answer, until ctx ends. The error is
// nil if the reply has the wanted outcome. onSuccess, unless nil, is called with the request then,
// the mutex held.
func (sp *Space) Ask(
	ctx context.Context, msg *gulmv1.Request, want gulmv1.Outcome, onSuccess func(*stream.Request),
) (*gulmv1.Reply, error) {
	slot, err := sp.LockForRequest(ctx)
	if err != nil {
		return nil, err
	}
	return AwaitAnswer(ctx, sp.Submit(slot, msg, want, onSuccess))
}

// Submit queues a request about the lockspace, and unlocks the mutex.
func (sp *Space) Submit(slot *Slot, msg *gulmv1.Request, want gulmv1.Outcome, onSuccess func(*stream.Request)) <-chan Answer {
	defer slot.Unlock()
	msg.Lockspace = sp.number
	r := &stream.Request{HasSlot: slot.Use(), Msg: msg}
	return sp.session.Submit(r, want, func(err error) {
		if err == nil && onSuccess != nil {
			onSuccess(r)
		}
	})
}

// AskMembers returns all that the servers say about some members, nil if no master answers.
func (sp *Space) AskMembers(ctx context.Context, what string, sessions ...uint64) (reply *gulmv1.NodesReply) {
	_ = sp.session.AskMaster(ctx, what, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewCoreServiceClient(conn).Nodes(ctx, &gulmv1.NodesRequest{Lockspace: []byte(sp.name), Sessions: sessions})
		return err
	})
	return reply
}
