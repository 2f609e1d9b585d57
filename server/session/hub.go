// Package session delivers the results of log commands to the connected sessions:
// each has one bounded outbox, filled in log order and emptied by its stream.
//
// A receiver that does not keep up is disconnected. Its session attaches again and
// learns from the state what has changed.
package session

import (
	"slices"
	"sync"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/journal"
	"lock_gulmd/server/lock"
	"lock_gulmd/server/machine"
	"lock_gulmd/server/reason"
	"lock_gulmd/server/state"
	"lock_gulmd/server/view"
)

// DefaultMaxQueued is how many undelivered replies and events an outbox holds
// before its stream is cut off.
const DefaultMaxQueued = 1 << 16

// Hub holds the outboxes and watchers. Use NewHub.
type Hub struct {
	maxQueued int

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
	return &Hub{maxQueued: maxQueued, boxes: map[uint64]*Outbox{}, watchers: map[*Watcher]struct{}{}}
}

// Attach gives a session an outbox that begins with what it has missed; what is
// applied from now on is added. An older outbox of the session is closed with
// ErrSessionTaken. Call it inside machine.View, so that nothing is missed or
// told twice.
func (h *Hub) Attach(session uint64, missed Message) *Outbox {
	o := &Outbox{session: session, max: h.maxQueued, waiting: missed, wake: make(signal, 1)}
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
	if a.Result.Node != "" {
		for w := range h.watchers {
			w.addNode(a.Result.Node)
		}
	}
}

func (h *Hub) deliverToSessions(a *machine.Applied) {
	r := &a.Result
	for i := 0; i < len(r.Replies); {
		session, from := r.Replies[i].Session, i
		for i < len(r.Replies) && r.Replies[i].Session == session {
			i++
		}
		if o := h.boxes[session]; o != nil {
			h.touch(o).add(r.Replies[from:i], nil)
		}
	}

	for i := range r.Events {
		if o := h.boxes[uint64(r.Events[i].Session)]; o != nil && !o.wasEarly(&r.Events[i]) {
			h.touch(o).add(nil, r.Events[i:i+1])
		}
	}

	for i := range r.Journals {
		if o := h.boxes[r.Journals[i].Session]; o != nil {
			h.touch(o).addJournal(r.Journals[i])
		}
	}
	for i := range r.Views {
		if o := h.boxes[r.Views[i].Session]; o != nil {
			h.touch(o).addView(r.Views[i])
		}
	}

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
	switch c.(type) {
	case state.Logout, state.EndSession:
		return gulmerr.ErrNoSession
	}
	return gulmerr.ErrNodeExpired
}

// signal wakes a receiver. It has room for one value, which says that there is
// something to take, not how much. Make it with capacity 1.
type signal chan struct{}

func (s signal) send() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Outbox holds what one session has not been sent yet.
type Outbox struct {
	session uint64
	max     int
	wake    signal
	// early are the newest callbacks of CallBack. The hub's mutex guards them.
	early     [maxEarly]earlyCallback
	earlyNext int
	// touched: the outbox is in the hub's list of that name, and the hub holds filling. The hub's mutex guards it.
	touched bool
	filling sync.Mutex

	mu      sync.Mutex
	waiting Message
	err     error
}

// Message is what an outbox held.
type Message struct {
	Replies  []state.Reply
	Events   []lock.Event
	Journals []journal.Event
	Views    []view.Event
	// Index is the log index up to which everything has been told.
	Index uint64
	// Beyond: it may also have a part of the results of a later entry.
	Beyond bool
	// Beat is the highest beat acknowledged, 0 for none.
	Beat uint64
	// Shed asks the session to give back locks that it only caches.
	Shed bool
	// ShedAbove, with Shed, is the number of locks from which on a kernel should drop its caches.
	ShedAbove uint64
	// KernelLocks asks a node daemon for locks of its kernel; nil for none.
	KernelLocks *gulmv1.KernelLocksQuery
}

// Wake returns a channel that holds a value when there is something to take.
func (o *Outbox) Wake() <-chan struct{} { return o.wake }

// Take empties the outbox. Once it is closed and empty it returns the reason.
func (o *Outbox) Take() (Message, error) {
	o.filling.Lock()
	defer o.filling.Unlock()
	o.mu.Lock()
	defer o.mu.Unlock()
	m := o.waiting
	o.waiting = Message{Index: m.Index}
	if len(m.Replies)+len(m.Events)+len(m.Journals)+len(m.Views) == 0 && o.err != nil {
		return m, o.err
	}
	if o.err != nil {
		o.wake.send()
	}
	return m, nil
}

// Close ends the outbox with err; what it holds can still be taken, what comes
// later is dropped. The first reason stays.
func (o *Outbox) Close(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closeLocked(err)
}

func (o *Outbox) closeLocked(err error) {
	if o.err == nil {
		o.err = err
	}
	o.wake.send()
}

func (o *Outbox) acknowledge(beat uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting.Beat = max(o.waiting.Beat, beat)
	o.wake.send()
}

func (o *Outbox) askKernelLocks(q *gulmv1.KernelLocksQuery) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting.KernelLocks = q
	o.wake.send()
}

func (o *Outbox) askToShed(above uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting.Shed, o.waiting.ShedAbove = true, above
	o.wake.send()
}

// advance sets the log index up to which everything has been added. A closed
// outbox has dropped later results and keeps its index: the session resumes after
// the last index that it has received.
func (o *Outbox) advance(index uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		o.waiting.Beyond = true
		return
	}
	o.waiting.Index = index
}

func (o *Outbox) add(replies []state.Reply, events []lock.Event) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return
	}
	for i := range replies {
		if why := notApplied(&replies[i]); why != nil {
			// Replies before this one are valid. No request from here on was applied; the
			// session sends them again.
			o.waiting.Replies = append(o.waiting.Replies, replies[:i]...)
			o.closeLocked(why)
			return
		}
	}

	o.waiting.Replies = append(o.waiting.Replies, replies...)
	o.waiting.Events = append(o.waiting.Events, events...)

	if len(o.waiting.Replies)+len(o.waiting.Events) > o.max {
		// Drop everything: with a part of it the session would receive an index and
		// resume after that, without the rest.
		o.waiting = Message{Index: o.waiting.Index, Beat: o.waiting.Beat, Shed: o.waiting.Shed, ShedAbove: o.waiting.ShedAbove}
		o.closeLocked(gulmerr.New(gulmerr.ErrLimit, "session %d does not take its replies: more than %d are waiting", o.session, o.max))
	}
}

// notApplied returns why the servers have not applied a request, so that the stream ends; nil if the
// reply is the request's answer.
func notApplied(r *state.Reply) error {
	switch r.Reason {
	case reason.OutOfOrder:
		return gulmerr.New(gulmerr.ErrOutOfOrder, "request %d is not the next one of session %d", r.Seq, r.Session)
	case reason.Unconfirmed:
		return gulmerr.New(gulmerr.ErrUnconfirmed, "request %d of session %d needs room for its reply: attach again, and set "+
			"confirmed to the last reply before which none is missing", r.Seq, r.Session)
	}
	return nil
}

// addJournal adds an event about a mount. It needs no limit: a mount has at most
// one for each journal.
func (o *Outbox) addJournal(e journal.Event) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err == nil {
		o.waiting.Journals = append(o.waiting.Journals, e)
	}
}

// addView adds an event about a view. It replaces an earlier one for the same lockspace, so there is
// at most one for each.
func (o *Outbox) addView(e view.Event) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return
	}
	if i := slices.IndexFunc(o.waiting.Views, func(v view.Event) bool { return v.Lockspace == e.Lockspace }); i >= 0 {
		o.waiting.Views[i] = e
		return
	}
	o.waiting.Views = append(o.waiting.Views, e)
}
