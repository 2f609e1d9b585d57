package client

import (
	"fmt"
	"time"

	"lock_gulmd/client/internal/live"
)

// Events returns the channel of the node's events, always the same one. Logout and Close close it.
// It keeps 64 events; then the oldest ones are dropped.
func (n *Node) Events() <-chan Event { return n.events.Chan() }

// State says whether the node's locks are held, as far as the node knows.
type State int32

const (
	// StateSafe: a master has acknowledged a heartbeat lately. The locks are held.
	StateSafe State = State(live.StateSafe)
	// StateJeopardy: no heartbeat was acknowledged for half of the expiry time. The locks are still held, but
	// start nothing new.
	StateJeopardy State = State(live.StateJeopardy)
	// StateLost: the servers may expire the node soon, or have expired it. Touch nothing that a lock
	// protects.
	StateLost State = State(live.StateLost)
	// StateExpired: the servers have ended this incarnation or this session. Final.
	StateExpired State = State(live.StateExpired)
	// StateClosed: logged out or closed. Final.
	StateClosed State = State(live.StateClosed)
)

// stateNames is indexed by State.
var stateNames = [...]string{"safe", "jeopardy", "lost", "expired", "closed"}

// String returns the state as one lower-case word.
func (s State) String() string {
	if s >= 0 && int(s) < len(stateNames) {
		return stateNames[s]
	}
	return fmt.Sprintf("State(%d)", int32(s))
}

// EventKind says what has happened.
type EventKind int

const (
	// EventJeopardy: the state changed from safe to jeopardy.
	EventJeopardy EventKind = iota + 1
	// EventLost: the state changed from jeopardy to lost.
	EventLost
	// EventSafe: the state changed from jeopardy or lost to safe.
	EventSafe
	// EventExpired: the incarnation or the session has ended; Err says why.
	EventExpired
	// EventConnected: the stream to the master at Server has begun.
	EventConnected
	// EventDisconnected: the stream to Server has ended; Err says why.
	EventDisconnected
	// EventShed: the servers hold too many locks: unlock those that are only cached. Repeated until there
	// are few enough.
	EventShed
)

// eventNames is indexed by EventKind.
var eventNames = [...]string{"", "jeopardy", "lost", "safe", "expired", "connected", "disconnected", "shed"}

// String returns the kind as one lower-case word.
func (k EventKind) String() string {
	if k > 0 && int(k) < len(eventNames) {
		return eventNames[k]
	}
	return fmt.Sprintf("EventKind(%d)", int(k))
}

// Event is one event of a node.
type Event struct {
	Kind EventKind
	// At is when the library noticed it.
	At time.Time
	// Server is the address of the server, for connected and disconnected.
	Server string
	// Err says why, for expired, disconnected, jeopardy and lost: for the last two it is a failed probe that
	// has stopped the heartbeats, or why no server acknowledges them.
	Err error
	// Missed counts the older events that were dropped to make room for this one, since the channel was
	// not read. Node.State is always up to date.
	Missed int
}
