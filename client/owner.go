package client

import (
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/live"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// This file passes what the core receives to the part that it is for.

// nodeOwner is a Node as a core.Owner.
type nodeOwner struct{ *Node }

func (n nodeOwner) Event(e *gulmv1.Event) bool { return n.locks.Event(e) || n.ranges.Event(e) }

func (n nodeOwner) Unused() (all uint64) {
	for ls := range n.lockspaces {
		all += uint64(ls.locks.Unused())
	}
	return all
}

func (n nodeOwner) End(why error) {
	n.dropped = n.unconfirmed() // first, while the requests are in the pipeline
	n.core.Pipe.FailAll(why)
	n.locks.End(why)
	n.ranges.End(why)
	for ls := range n.lockspaces {
		if ls.mount != nil {
			ls.mount.remove(why)
		}
		ls.locks.EndWaits()
	}
}

// stateEvents has the event for each new state.
var stateEvents = [...]EventKind{StateSafe: EventSafe, StateJeopardy: EventJeopardy, StateLost: EventLost, StateExpired: EventExpired}

// Changed puts a change of the state into the channel of events and into the log.
func (n nodeOwner) Changed(c live.Change) {
	e := Event{Kind: stateEvents[c.To], At: c.At, Err: c.Err}
	n.events.Put(e)
	switch e.Kind {
	case EventSafe:
		n.core.Log.Info("locks are safe")
	case EventJeopardy:
		n.core.Log.Warn("locks are in jeopardy", "err", e.Err)
	case EventLost:
		n.core.Log.Error("locks are lost", "err", e.Err)
	case EventExpired:
		n.core.Log.Error("session is over", "err", e.Err)
	}
}

func (n nodeOwner) Connected(addr string) {
	n.events.Put(Event{Kind: EventConnected, At: time.Now(), Server: addr})
}

func (n nodeOwner) Disconnected(addr string, why error) {
	n.events.Put(Event{Kind: EventDisconnected, At: time.Now(), Server: addr, Err: why})
}

func (n nodeOwner) Shed(addr string, above uint64) {
	n.shedCaches()
	if n.cfg.daemon.OnShed != nil {
		n.cfg.daemon.OnShed(above)
	}
	n.events.Put(Event{Kind: EventShed, At: time.Now(), Server: addr})
}

// spaceOwner is a Lockspace as a core.SpaceOwner.
type spaceOwner struct{ *Lockspace }

func lockspaceOf(sp *core.Space) *Lockspace { return sp.Owner().(spaceOwner).Lockspace }

// lockspaces returns all lockspaces, also those that are being joined or left. The mutex is held.
func (n *Node) lockspaces(yield func(*Lockspace) bool) {
	for _, sp := range n.core.Spaces() {
		if !yield(lockspaceOf(sp)) {
			return
		}
	}
}

func (ls spaceOwner) Journal(e *gulmv1.JournalEvent) {
	if ls.mount != nil {
		ls.mount.handleEvent(e)
	}
}

func (ls spaceOwner) View(e *gulmv1.ViewEvent) { ls.views.Handle(e) }

func (ls spaceOwner) Resume() { ls.views.Resume() }

func (ls spaceOwner) Lapse() (untilLeft bool) {
	hasRanges := ls.ranges.HasRanges()
	mayBeDirty := ls.locks.Lapse()
	ls.ranges.GiveBack(true)
	return hasRanges || mayBeDirty
}

func (ls spaceOwner) Holds() bool { return ls.locks.Holds() }

func (ls spaceOwner) Left() {
	ls.locks.Left()
	ls.ranges.Left()
}
