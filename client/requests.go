package client

import (
	"context"
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// request is one message to the servers, from when it is queued until it is answered.
type request struct {
	// mayRepeat: it is a report that an earlier process may have made.
	mayRepeat bool
	msg       *gulmv1.Request
	// of names the request's lock in errors; it may be nil.
	of *claim
	// droppable: Logout need not wait for it. It is a probe or an acknowledgement, or its caller gets ErrClosed or has queued its withdrawal.
	droppable bool
	// hasSlot: the request occupies one of the pipeline's slots. Requests that clean up
	// have none, so that they never wait for others; a lock has at most two of them.
	hasSlot bool
	// sent: the request has a number, and is sent again until it is answered.
	sent     bool
	answered bool
	// firstTerm is the term of the stream on which it was first sent; 0 until another stream is attached.
	firstTerm uint64
	// lockedBy is, for an UNLOCK, the number of the request that took the lock, 0 if that is not known. grantLost: the
	// servers have lost that request, so that nothing is left to unlock.
	lockedBy  uint64
	grantLost bool
	// recalls: it is a conversion that the servers may have from an earlier process, even before it is sent.
	recalls bool
	// barrier: later requests are not sent until it is answered. Their replies could overtake an event on a server of release 0.2.0 or older.
	barrier bool
	// done, unless nil, is called once with the reply, or with the error that ended the
	// session. The node's lock is held.
	done func(*gulmv1.Reply, error)
}

// pipeline numbers requests, keeps them until they are answered, and sends them again on a
// new stream. The node's lock protects it.
type pipeline struct {
	windowSize int
	batchSize  int
	// queue has the requests without a number.
	queue []*request
	// window has the numbered requests that are not confirmed, in order and without gaps.
	// The first has number confirmed+1.
	window    []*request
	confirmed uint64
	// next is the number to send next on the present stream.
	next uint64
	// paused: the servers take no requests at the moment, only heartbeats. resumed is when that ended.
	paused  bool
	resumed time.Time
	others  othersSeen
	settled settledLocks
	// valuesLost is Attached.values_lost of the newest stream.
	valuesLost uint64
	// slots bounds the requests of callers.
	slots chan struct{}
	// wake tells the writer that there is something to send.
	wake chan struct{}
}

func newPipeline(windowSize, batchSize int) pipeline {
	return pipeline{
		windowSize: windowSize, batchSize: batchSize, next: 1,
		slots: make(chan struct{}, windowSize), wake: make(chan struct{}, 1),
	}
}

// signal wakes the receiver of a channel with room for one message, unless a message waits
// there already.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// push queues a request and wakes the writer.
func (p *pipeline) push(r *request) {
	p.settled.noteRequest(r.msg)
	p.queue = append(p.queue, r)
	signal(p.wake)
}

// removeUnsent removes a request from the queue. It returns false if it was sent already.
func (p *pipeline) removeUnsent(r *request) bool {
	if r.sent {
		return false
	}
	for i := len(p.queue) - 1; i >= 0; i-- { // most are near the end
		if p.queue[i] == r {
			p.queue = slices.Delete(p.queue, i, i+1)
			p.releaseSlot(r)
			return true
		}
	}
	return false
}

// releaseSlot returns the slot of a request, if it has one.
func (p *pipeline) releaseSlot(r *request) {
	if r.hasSlot {
		r.hasSlot = false
		<-p.slots
	}
}

// restart prepares a new stream: all unconfirmed requests are sent again.
func (p *pipeline) restart() { p.next = p.confirmed + 1 }

// goBack is for servers that have lost requests: applied is the last one that they know. They get
// the given requests next, and then the unanswered ones that they do not know.
func (p *pipeline) goBack(applied uint64, first []*request) {
	p.confirmed = min(p.confirmed, applied)
	known := min(applied-p.confirmed, uint64(len(p.window)))
	for _, r := range p.window[known:] {
		r.sent = false
	}
	p.window, p.queue = p.window[:known], slices.Concat(first, p.window[known:], p.queue)
}

// nextBatch moves queued requests into the window, as many as fit, and returns the messages to
// send now, at most one batch.
func (p *pipeline) nextBatch() []*gulmv1.Request {
	if p.paused {
		return nil
	}
	for len(p.queue) > 0 && len(p.window) < p.windowSize && (len(p.window) == 0 || !p.window[len(p.window)-1].barrier) {
		r := p.queue[0]
		r.sent = true
		r.msg.Seq = p.confirmed + uint64(len(p.window)) + 1
		p.window = append(p.window, r)
		p.queue[0], p.queue = nil, p.queue[1:]
	}

	from := int(p.next - p.confirmed - 1)
	to := min(len(p.window), from+p.batchSize)
	if from == to {
		return nil
	}
	batch := make([]*gulmv1.Request, 0, to-from)
	for _, r := range p.window[from:to] {
		batch = append(batch, r.msg)
	}
	p.next += uint64(to - from)
	return batch
}

// unanswered returns the request with a number, nil unless it waits for its reply.
func (p *pipeline) unanswered(seq uint64) *request {
	if seq <= p.confirmed || seq > p.confirmed+uint64(len(p.window)) || p.window[seq-p.confirmed-1].answered {
		return nil
	}
	return p.window[seq-p.confirmed-1]
}

// handleReply passes a reply to its request. A repeated reply changes nothing.
func (p *pipeline) handleReply(reply *gulmv1.Reply) {
	seq := reply.GetSeq()
	r := p.unanswered(seq)
	if r == nil {
		return
	}

	r.answered = true
	p.releaseSlot(r)
	if r.grantLost {
		reply = &gulmv1.Reply{Seq: seq, Outcome: gulmv1.Outcome_OUTCOME_UNLOCKED}
	}
	// Each grant of a delegation of inodes has its own terms, which a comparison of locks does not see.
	isLock := aboutLock(r.msg.GetOp()) && Flag(r.msg.GetFlags())&DelegateInodes == 0
	if !isLock && !reads(r.msg.GetOp()) && reply.GetOutcome() != gulmv1.Outcome_OUTCOME_REFUSED {
		p.others.fresh = true
	}
	if r.done != nil {
		r.done(reply, nil)
	}

	// Confirm the answered requests at the beginning of the window.
	for len(p.window) > 0 && p.window[0].answered {
		p.window[0] = nil
		p.window = p.window[1:]
		p.confirmed++
	}
	p.next = max(p.next, p.confirmed+1)
	if len(p.queue) > 0 {
		signal(p.wake)
	}
}

// failAll ends all requests with an error. Only heartbeats are sent after it.
func (p *pipeline) failAll(err error) {
	for _, r := range slices.Concat(p.window, p.queue) {
		if r.answered {
			continue
		}
		r.answered = true
		p.releaseSlot(r)
		if r.done != nil {
			r.done(nil, err)
		}
	}
	p.window, p.queue = nil, nil
	p.restart()
}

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
	case n.pipe.slots <- struct{}{}:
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
		<-s.node.pipe.slots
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
func (n *Node) submit(r *request, want gulmv1.Outcome, onAnswer func(error)) <-chan answer {
	out := make(chan answer, 1)
	r.done = func(reply *gulmv1.Reply, err error) {
		err = checkOutcome(reply, err, want)
		if onAnswer != nil {
			onAnswer(err)
		}
		out <- answer{reply, err}
	}
	n.pipe.push(r)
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
