package stream

import (
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

// Request is one message to the servers, from when it is queued until it is answered.
type Request struct {
	Msg *gulmv1.Request
	// Of names the request's lock in errors; it may be nil.
	Of any
	// Droppable: Logout need not wait for it. It is a probe or an acknowledgement, or its caller gets ErrClosed or has queued its withdrawal.
	Droppable bool
	// HasSlot: the request occupies one of the pipeline's slots. Requests that clean up
	// have none, so that they never wait for others; a lock has at most two of them.
	HasSlot bool
	// sent: the request has a number, and is sent again until it is answered.
	sent     bool
	answered bool
	// FirstTerm is the term of the stream on which it was first sent; 0 until another stream is attached.
	FirstTerm uint64
	// Done, unless nil, is called once with the reply, or with the error that ended the
	// session. The node's lock is held.
	Done func(*gulmv1.Reply, error)
}

// Pipeline numbers requests, keeps them until they are answered, and sends them again on a
// new stream. The node's lock protects it.
type Pipeline struct {
	windowSize int
	batchSize  int
	// queue has the requests without a number.
	queue []*Request
	// window has the numbered requests that are not confirmed, in order and without gaps.
	// The first has number confirmed+1.
	window    []*Request
	confirmed uint64
	// next is the number to send next on the present stream.
	next uint64
	// paused: the servers take no requests at the moment, only heartbeats. resumed is when that ended.
	paused    bool
	resumed   time.Time
	Settled   SettledLocks
	Unclaimed UnclaimedCallbacks
	// valuesLost is Attached.values_lost of the newest stream.
	valuesLost uint64
	// LostTokens is Attached.lost_tokens of the newest stream.
	LostTokens uint64
	// first are the replies of SetFirst that have no request yet. firstUsed is closed when there are none.
	first     []*gulmv1.Reply
	firstUsed chan struct{}
	// slots bounds the requests of callers.
	slots chan struct{}
	// wake tells the writer that there is something to send.
	wake chan struct{}
}

// NewPipeline returns a pipeline for windowSize requests in flight, and batchSize in a message.
func NewPipeline(windowSize, batchSize int) Pipeline {
	return Pipeline{
		windowSize: windowSize, batchSize: batchSize, next: 1,
		slots: make(chan struct{}, windowSize), wake: make(chan struct{}, 1),
	}
}

// Slots is the semaphore for the requests of callers. One who has sent to it sets HasSlot in a request, or receives again. It needs no lock.
func (p *Pipeline) Slots() chan struct{} { return p.slots }

// Wake gets a value when there is something to send. It needs no lock.
func (p *Pipeline) Wake() <-chan struct{} { return p.wake }

// WakeWriter sends that value, unless one waits already.
func (p *Pipeline) WakeWriter() {
	timing.WakeUp(p.wake)
}

// Confirmed returns the number up to which all requests have their replies.
func (p *Pipeline) Confirmed() uint64 { return p.confirmed }

// Numbered returns the greatest number that a request has.
func (p *Pipeline) Numbered() uint64 { return p.confirmed + uint64(len(p.window)) }

// Pending returns a new list of the requests that are not confirmed, oldest first.
func (p *Pipeline) Pending() []*Request { return slices.Concat(p.window, p.queue) }

// SetPaused says whether the servers take only heartbeats from now on.
func (p *Pipeline) SetPaused(paused bool) {
	if p.paused {
		p.resumed = time.Now()
	}
	p.paused = paused
	p.WakeWriter()
}

// Paused reports whether the servers take only heartbeats at the moment.
func (p *Pipeline) Paused() bool { return p.paused }

// ResumedAfter reports whether such a pause has ended after t.
func (p *Pipeline) ResumedAfter(t time.Time) bool { return p.resumed.After(t) }

// Push queues a request and wakes the writer.
func (p *Pipeline) Push(r *Request) {
	p.Settled.noteRequest(r.Msg)
	if len(p.first) > 0 {
		p.answerFirst(r)
		return
	}
	p.queue = append(p.queue, r)
	p.WakeWriter()
}

// RemoveUnsent removes a request from the queue. It returns false if it was sent already.
func (p *Pipeline) RemoveUnsent(r *Request) bool {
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
func (p *Pipeline) releaseSlot(r *Request) {
	if r.HasSlot {
		r.HasSlot = false
		<-p.slots
	}
}

// Restart prepares a new stream: all unconfirmed requests are sent again.
func (p *Pipeline) Restart() { p.next = p.confirmed + 1 }

// NextBatch moves queued requests into the window, as many as fit, and returns the messages to
// send now, at most one batch.
func (p *Pipeline) NextBatch() []*gulmv1.Request {
	if p.paused {
		return nil
	}
	for len(p.queue) > 0 && len(p.window) < p.windowSize {
		r := p.queue[0]
		r.sent = true
		r.Msg.Seq = p.confirmed + uint64(len(p.window)) + 1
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
		batch = append(batch, r.Msg)
	}
	p.next += uint64(to - from)
	return batch
}

// Unanswered returns the request with a number, nil unless it waits for its reply.
func (p *Pipeline) Unanswered(seq uint64) *Request {
	if seq <= p.confirmed || seq > p.confirmed+uint64(len(p.window)) || p.window[seq-p.confirmed-1].answered {
		return nil
	}
	return p.window[seq-p.confirmed-1]
}

// HandleReply passes a reply to its request. A repeated reply changes nothing.
func (p *Pipeline) HandleReply(reply *gulmv1.Reply) {
	seq := reply.GetSeq()
	r := p.Unanswered(seq)
	if r == nil {
		return
	}

	r.answered = true
	p.releaseSlot(r)
	p.Unclaimed.noteReply(r.Msg)
	if r.Done != nil {
		r.Done(reply, nil)
	}

	// Confirm the answered requests at the beginning of the window.
	for len(p.window) > 0 && p.window[0].answered {
		p.window[0] = nil
		p.window = p.window[1:]
		p.confirmed++
	}
	p.next = max(p.next, p.confirmed+1)
	if len(p.queue) > 0 {
		p.WakeWriter()
	}
}

// FailAll ends all requests with an error. Only heartbeats are sent after it.
func (p *Pipeline) FailAll(err error) {
	for _, r := range p.Pending() {
		if r.answered {
			continue
		}
		r.answered = true
		p.releaseSlot(r)
		if r.Done != nil {
			r.Done(nil, err)
		}
	}
	p.window, p.queue = nil, nil
	p.Restart()
}

// Sent reports whether the request has a number.
func (r *Request) Sent() bool { return r.sent }
