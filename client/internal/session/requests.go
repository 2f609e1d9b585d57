package session

import (
	"context"

	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// slot is a caller's right to send one request.
type slot struct {
	node *Node
	used bool
	// none: it stands in for a slot, for a request that must not wait.
	none bool
}

// takeSlot waits for a free slot. The caller defers releaseUnused.
func (n *Node) takeSlot(ctx context.Context) (*slot, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if n.isLeaving() {
		return nil, ErrClosed
	}
	select {
	case n.pipe.Slots() <- struct{}{}:
		return &slot{node: n}, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-n.ended:
		return nil, n.Err()
	}
}

// use gives the slot to a request, for its field hasSlot. The reply releases it.
func (s *slot) use() bool {
	s.used = true
	return !s.none
}

// releaseUnused releases the slot unless a request uses it.
func (s *slot) releaseUnused() {
	if !s.used && !s.none {
		<-s.node.pipe.Slots()
	}
}

// unlock unlocks the node, and releases the slot unless a request uses it.
func (s *slot) unlock() {
	s.node.mu.Unlock()
	s.releaseUnused()
}

// answer is the reply to a request, with an error unless it has the wanted outcome.
type answer struct {
	reply *gulmv1.Reply
	err   error
}

// submit queues a request and returns the channel of its answer. onAnswer, unless nil, gets the
// error of the answer first. The node's lock is held here and there.
func (n *Node) submit(r *stream.Request, want gulmv1.Outcome, onAnswer func(error)) <-chan answer {
	out := make(chan answer, 1)
	r.Done = func(reply *gulmv1.Reply, err error) {
		err = checkOutcome(reply, err, want)
		if onAnswer != nil {
			onAnswer(err)
		}
		out <- answer{reply, err}
	}
	n.pipe.Push(r)
	return out
}

// awaitAnswer waits for an answer until ctx ends. The request goes on after that.
func awaitAnswer(ctx context.Context, from <-chan answer) (*gulmv1.Reply, error) {
	select {
	case a := <-from:
		return a.reply, a.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// checkOutcome returns err, or nil if the reply has the wanted outcome, or the reason of its
// refusal.
func checkOutcome(reply *gulmv1.Reply, err error, want gulmv1.Outcome) error {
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

// denialError returns the error of a DENIED event, with the detail that the servers add.
func denialError(e *gulmv1.Event) error {
	err := gulmerr.FromReason(e.GetReason())
	if e.GetDetail() == "" {
		return err
	}
	return gulmerr.New(err, "%v: %s", err, e.GetDetail())
}
