// Package outbox delivers the results of log commands to the connected sessions:
// each has one bounded outbox, filled in log order and emptied by its stream.
//
// A receiver that does not keep up is disconnected. Its session attaches again and
// learns from the state what has changed.
package outbox

import (
	"slices"
	"sync"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

// DefaultMaxQueued is how many undelivered replies and events an outbox holds
// before its stream is cut off.
const DefaultMaxQueued = 1 << 16

// Hub holds the outboxes and watchers. Use NewHub.
type Hub struct {
	maxQueued int
	elections Elections

	mu       sync.Mutex
	boxes    map[uint64]*Outbox
	watchers map[*Watcher]struct{}
	touched  []*Outbox // outboxes that the present command has added to
}

// NewHub returns a hub whose outboxes hold maxQueued undelivered replies and
// events each, DefaultMaxQueued if 0.
func NewHub(maxQueued int) *Hub {
	if maxQueued == 0 {
		maxQueued = DefaultMaxQueued
	}
	return &Hub{maxQueued: maxQueued, boxes: map[uint64]*Outbox{}, watchers: map[*Watcher]struct{}{}, elections: Elections{applied: make(signal, 1)}}
}

// Attach gives a session an outbox that begins with what it has missed; what is
// applied from now on is added. An older outbox of the session is closed with
// ErrSessionTaken. Call it inside machine.View, so that nothing is missed or
// told twice.
func (h *Hub) Attach(session uint64, missed Message) *Outbox {
	// What it has missed is no sign of a slow reader, and the next stream would begin with as much.
	o := &Outbox{session: session, max: h.maxQueued + len(missed.Events), waiting: missed, wake: make(signal, 1)}
	o.wake.send()
	h.mu.Lock()
	defer h.mu.Unlock()
	if old := h.boxes[session]; old != nil {
		old.Close(gulmerr.ErrSessionTaken)
	}
	h.boxes[session] = o
	return o
}

// Detach forgets an outbox, if it still is the session's.
func (h *Hub) Detach(o *Outbox) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.boxes[o.session] == o {
		delete(h.boxes, o.session)
	}
}

// Attached reports whether a session has a stream at the moment.
func (h *Hub) Attached(session uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.boxes[session] != nil
}

// CloseAll closes every outbox and watcher with err: this server serves no more.
func (h *Hub) CloseAll(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closeBoxes(err)
	for w := range h.watchers {
		w.close(err)
	}
	clear(h.watchers)
}

func (h *Hub) closeBoxes(err error) {
	for _, o := range h.boxes {
		o.Close(err)
	}
	clear(h.boxes)
}

// Acknowledge confirms a session's heartbeats up to number.
func (h *Hub) Acknowledge(session, number uint64) {
	h.mu.Lock()
	o := h.boxes[session]
	h.mu.Unlock()
	if o != nil {
		o.acknowledge(number)
	}
}

// AskForBeat asks a session to send its next heartbeat now.
func (h *Hub) AskForBeat(session uint64) {
	h.mu.Lock()
	o := h.boxes[session]
	h.mu.Unlock()
	if o != nil {
		o.askForBeat()
	}
}

// AskKernelLocks asks a node daemon for locks of its kernel. It returns false if the session has no stream. A later question
// replaces one that is not sent yet.
func (h *Hub) AskKernelLocks(session uint64, q *gulmv1.KernelLocksQuery) bool {
	h.mu.Lock()
	o := h.boxes[session]
	h.mu.Unlock()
	if o != nil {
		o.askKernelLocks(q)
	}
	return o != nil
}

// Shed asks every attached session to give back locks that it only caches.
func (h *Hub) Shed() { h.ShedAbove(0) }

// ShedAbove is Shed with a value for Message.ShedAbove.
func (h *Hub) ShedAbove(above uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, o := range h.boxes {
		o.askToShed(above)
	}
}

// maxEarly is how many early callbacks an outbox remembers, so that it does not repeat them.
const maxEarly = 16

// CallBack sends blocking callbacks for requests that are not in the log yet. Those for the same grants are not sent again, also not once
// the requests are applied.
func (h *Hub) CallBack(events []lock.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range events {
		if o := h.boxes[uint64(events[i].Session)]; o != nil && !o.wasEarly(&events[i]) {
			o.add(nil, events[i:i+1])
			o.early[o.earlyNext%maxEarly] = earlyCallback{events[i].Lock, events[i].Mode, events[i].Token}
			o.earlyNext++
			o.wake.send()
		}
	}
}

// earlyCallback is what a holder was asked before the request was in the log.
type earlyCallback struct {
	lock  lock.ID
	mode  lock.Mode
	token uint64 // of the holder's grant
}

// wasEarly reports whether the session has got a blocking callback already.
func (o *Outbox) wasEarly(e *lock.Event) bool {
	return e.Kind == lock.EventBlocking && slices.Contains(o.early[:], earlyCallback{e.Lock, e.Mode, e.Token})
}

// Deliver adds the results of one command to the outboxes of the sessions
// concerned, and tells the watchers of a changed node. The machine calls it in log
// order; it does not block.
func (h *Hub) Deliver(a *machine.Applied) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, begins := a.Command.(state.BeginTerm); begins {
		// A former master may not have noticed yet. Its sessions must not see newer entries as those of its term.
		h.closeBoxes(gulmerr.NotMaster("", ""))
	}
	if len(h.boxes) > 0 {
		h.deliverToSessions(a)
	}
	h.elections.noteApplied()
	if a.Result.Node != "" {
		for w := range h.watchers {
			w.addNode(a.Result.Node)
		}
	}
}

func (h *Hub) deliverToSessions(a *machine.Applied) {
	r, from := &a.Result, state.Mark{}
	for _, to := range r.Marks {
		h.deliverBetween(r, from, to)
		from = to
	}
	h.deliverBetween(r, from, state.Mark{Replies: len(r.Replies), Events: len(r.Events), Journals: len(r.Journals), Views: len(r.Views)})

	// The index promises that everything up to it has been added, so it comes last.
	for _, o := range h.touched {
		o.advance(a.Index)
		o.touched = false
		o.filling.Unlock()
		o.wake.send()
	}
	clear(h.touched)
	h.touched = h.touched[:0]

	for _, session := range r.Ended {
		if o := h.boxes[session]; o != nil {
			o.Close(endReason(a.Command))
			delete(h.boxes, session)
		}
	}
}

// deliverBetween adds the results between two marks to the outboxes of their sessions.
func (h *Hub) deliverBetween(r *state.Result, from, to state.Mark) {
	for i := from.Replies; i < to.Replies; {
		session, first := r.Replies[i].Session, i
		for i < to.Replies && r.Replies[i].Session == session {
			i++
		}
		if o := h.boxes[session]; o != nil {
			h.touch(o).add(r.Replies[first:i], nil)
		}
	}
	for i := from.Events; i < to.Events; i++ {
		if o := h.boxes[uint64(r.Events[i].Session)]; o != nil && !o.wasEarly(&r.Events[i]) {
			h.touch(o).add(nil, r.Events[i:i+1])
		}
	}
	for i := from.Journals; i < to.Journals; i++ {
		if o := h.boxes[r.Journals[i].Session]; o != nil {
			h.touch(o).addJournal(r.Journals[i])
		}
	}
	for i := from.Views; i < to.Views; i++ {
		if o := h.boxes[r.Views[i].Session]; o != nil {
			h.touch(o).addView(r.Views[i])
		}
	}
}

// touch keeps Take away from an outbox until it has the index of the present command: a session that got a grant with an
// older index would not notice if that entry were lost.
func (h *Hub) touch(o *Outbox) *Outbox {
	if !o.touched {
		o.touched = true
		o.filling.Lock()
		h.touched = append(h.touched, o)
	}
	return o
}

// endReason returns the error for sessions that command c has ended.
func endReason(c state.Command) error {
	switch c := c.(type) {
	case state.Logout, state.EndSession:
		return gulmerr.ErrNoSession
	case state.Expire:
		if c.Revocable { // the next attach finds out whether the session continues
			return gulmerr.New(gulmerr.ErrUnavailable, "node %s was silent for too long: attach again", c.Node)
		}
	}
	return gulmerr.ErrNodeExpired
}

// signal wakes a receiver. It has room for one value, which says that there is
// something to take, not how much. Make it with capacity 1.
type signal chan struct{}

func (s signal) send() {
	timing.WakeUp(s)
}
