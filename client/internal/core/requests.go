package core

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// MaxName is the greatest length of the name of a resource, bytes.
const MaxName = 255

// VerdictLimit is how long a request whose context has ended waits to learn what its withdrawal has left.
const VerdictLimit = 100 * time.Millisecond

// ReasonTryFailed answers a query if there are conflicts.
const ReasonTryFailed = "TRY_FAILED"

// Slot is a caller's right to send one request.
type Slot struct {
	session *Session
	used    bool
	// none: it stands in for a slot, for a request that must not wait.
	none bool
}

// TakeSlot waits for a free slot. The caller defers ReleaseUnused.
func (s *Session) TakeSlot(ctx context.Context) (*Slot, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if s.IsLeaving() {
		return nil, live.ErrClosed
	}
	select {
	case s.Pipe.Slots() <- struct{}{}:
		return &Slot{session: s}, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-s.ended:
		return nil, s.Err()
	}
}

// Use gives the slot to a request, for its field hasSlot. The reply releases it.
func (slot *Slot) Use() bool {
	slot.used = true
	return !slot.none
}

// ReleaseUnused releases the slot unless a request uses it.
func (slot *Slot) ReleaseUnused() {
	if !slot.used && !slot.none {
		<-slot.session.Pipe.Slots()
	}
}

// Unlock unlocks the mutex, and releases the slot unless a request uses it.
func (slot *Slot) Unlock() {
	slot.session.Mu.Unlock()
	slot.ReleaseUnused()
}

// Answer is the reply to a request, with an error unless it has the wanted outcome.
type Answer struct {
	reply *gulmv1.Reply
	err   error
}

// Submit queues a request and returns the channel of its answer. onAnswer, unless nil, gets the
// error of the answer first. The mutex is held here and there.
func (s *Session) Submit(r *stream.Request, want gulmv1.Outcome, onAnswer func(error)) <-chan Answer {
	out := make(chan Answer, 1)
	r.Done = func(reply *gulmv1.Reply, err error) {
		err = CheckOutcome(reply, err, want)
		if onAnswer != nil {
			onAnswer(err)
		}
		out <- Answer{reply, err}
	}
	s.Pipe.Push(r)
	return out
}

// AwaitAnswer waits for an answer until ctx ends. The request goes on after that.
func AwaitAnswer(ctx context.Context, from <-chan Answer) (*gulmv1.Reply, error) {
	select {
	case a := <-from:
		return a.reply, a.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// CheckOutcome returns err, or nil if the reply has the wanted outcome, or the reason of its
// refusal.
func CheckOutcome(reply *gulmv1.Reply, err error, want gulmv1.Outcome) error {
	switch {
	case err != nil:
		return err
	case reply.GetOutcome() == want:
		return nil
	case reply.GetOutcome() == gulmv1.Outcome_OUTCOME_REFUSED:
		return gulmerr.FromReason(reply.GetReason())
	}
	return gulmerr.New(gulmerr.ErrInternal, "servers answered %v to a request that wants %v", reply.GetOutcome(), want)
}

// DenialError returns the error of a DENIED event, with the detail that the servers add.
func DenialError(e *gulmv1.Event) error {
	err := gulmerr.FromReason(e.GetReason())
	if e.GetDetail() == "" {
		return err
	}
	return gulmerr.New(err, "%v: %s", err, e.GetDetail())
}

// IsWithdrawal reports whether an event denies a request only because the node was expired.
func IsWithdrawal(e *gulmv1.Event) bool {
	return e.GetKind() == gulmv1.EventKind_EVENT_KIND_DENIED && errors.Is(gulmerr.FromReason(e.GetReason()), gulmerr.ErrUnavailable)
}

// AcknowledgeEnd lets the servers forget how a queued request ended.
func (s *Session) AcknowledgeEnd(number uint64) {
	s.Pipe.Push(&stream.Request{Droppable: true, Msg: &gulmv1.Request{Op: gulmv1.Op_OP_UNLOCK, Lock: number}})
}

// AskMaster makes a call that only reads, on the session's connection if that works.
func (s *Session) AskMaster(ctx context.Context, what string, ask func(context.Context, *grpc.ClientConn) error) error {
	if conn := s.Stream.Conn(); conn != nil { // a new connection takes long while the machine is busy
		limited, cancel := context.WithTimeout(ctx, s.Servers.Allow(s.cfg.CallLimit, 1))
		defer cancel()
		if ask(limited, conn) == nil {
			return nil
		}
	}
	_, err := s.Servers.WithMaster(ctx, what, ask)
	return err
}
