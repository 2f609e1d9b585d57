package outbox

import (
	"slices"
	"sync"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/view"
)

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
	// inEntry: waiting has results of an entry after its Index.
	inEntry bool
	err     error
}

// Message is what an outbox held.
type Message struct {
	Replies  []state.Reply
	Events   []lock.Event
	Journals []journal.Event
	Views    []view.Event
	// Cuts are where a message on the wire must end, in ascending order; see Parts.
	Cuts []Cut
	// Index is the log index up to which everything has been told.
	Index uint64
	// Beyond: it may also have a part of the results of a later entry.
	Beyond bool
	// Beat is the highest beat acknowledged, 0 for none.
	Beat uint64
	// BeatWanted asks for a heartbeat now.
	BeatWanted bool
	// Shed asks the session to give back locks that it only caches.
	Shed bool
	// ShedAbove, with Shed, is the number of locks from which on a kernel should drop its caches.
	ShedAbove uint64
	// KernelLocks asks a node daemon for locks of its kernel; nil for none.
	KernelLocks *gulmv1.KernelLocksQuery
	// EndJobs are orders for a node daemon, at most one for each of its programs.
	EndJobs []*gulmv1.EndOrder
}

// Cut is the end of a part of a Message.
type Cut struct {
	state.Mark
	// Index is the log index up to which the parts so far tell everything, 0 if the cut is inside an entry.
	Index uint64
}

// Parts yields the message in parts without cuts. A client handles the replies of a message before its events, then journals, then
// views. That is log order only within a part.
func (m *Message) Parts(yield func(Message) bool) {
	var from state.Mark
	for _, to := range m.Cuts {
		if !yield(Message{
			Replies: m.Replies[from.Replies:to.Replies], Events: m.Events[from.Events:to.Events],
			Journals: m.Journals[from.Journals:to.Journals], Views: m.Views[from.Views:to.Views], Index: to.Index,
		}) {
			return
		}
		from = to.Mark
	}
	yield(m.lastPart())
}

// lastPart returns what follows the last cut. It shares its elements with m.
func (m *Message) lastPart() Message {
	part := *m
	if len(m.Cuts) > 0 {
		from := m.Cuts[len(m.Cuts)-1]
		part.Replies, part.Events = m.Replies[from.Replies:], m.Events[from.Events:]
		part.Journals, part.Views, part.Cuts = m.Journals[from.Journals:], m.Views[from.Views:], nil
	}
	return part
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

func (o *Outbox) askForBeat() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting.BeatWanted = true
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
	o.waiting.Index, o.inEntry = index, false
}

// cutIf comes before each addition, and ends the last part if the addition would overtake some of it.
func (o *Outbox) cutIf(overtakes bool) {
	if w := &o.waiting; overtakes {
		cut := Cut{Mark: state.Mark{Replies: len(w.Replies), Events: len(w.Events), Journals: len(w.Journals), Views: len(w.Views)}}
		if !o.inEntry {
			cut.Index = w.Index
		}
		w.Cuts = append(w.Cuts, cut)
	}
	o.inEntry = o.touched // an early callback belongs to no entry
}

func (o *Outbox) add(replies []state.Reply, events []lock.Event) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return
	}
	last := o.waiting.lastPart()
	o.cutIf(len(replies) > 0 && len(last.Events) > 0 || len(last.Journals)+len(last.Views) > 0)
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
		o.closeLocked(gulmerr.New(gulmerr.ErrLimit, "session %d does not read its replies: more than %d are waiting", o.session, o.max))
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
		o.cutIf(len(o.waiting.lastPart().Views) > 0)
		o.waiting.Journals = append(o.waiting.Journals, e)
	}
}

// addView adds an event about a view. It replaces an earlier one for the same lockspace, so there is
// at most one for each in a part.
func (o *Outbox) addView(e view.Event) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return
	}
	o.cutIf(false)
	views := o.waiting.lastPart().Views
	if i := slices.IndexFunc(views, func(v view.Event) bool { return v.Lockspace == e.Lockspace }); i >= 0 {
		views[i] = e
		return
	}
	o.waiting.Views = append(o.waiting.Views, e)
}
