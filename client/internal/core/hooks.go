package core

import (
	"time"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/logpos"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Owner is the part above a session that has its locks and reports its events.
type Owner interface {
	// Event passes an event to the request with its number, and reports false if there is none. The mutex is held.
	Event(*gulmv1.Event) (known bool)
	// Unused returns how many locks no caller uses. The mutex is held.
	Unused() uint64
	// End fails the requests in Session.Pipe, and all that waits for them. The mutex is held, and the lockspaces end after it.
	End(why error)

	// Changed, Connected, Disconnected and Shed report news in the order in which it comes. They must not block.
	Changed(live.Change)
	Connected(addr string)
	Disconnected(addr string, why error)
	Shed(addr string, above uint64)
}

// SpaceOwner is the part above a lockspace that has what the session holds there. The mutex is held in all its methods.
type SpaceOwner interface {
	// Journal and View take the events of the lockspace.
	Journal(*gulmv1.JournalEvent)
	View(*gulmv1.ViewEvent)
	// Resume is called when a stream begins.
	Resume()
	// Lapse is called when the lease has run out. It reports whether something is left that only leaving the lockspace ends.
	Lapse() (untilLeft bool)
	// Holds reports whether a caller still has a lock.
	Holds() bool
	// Left is called when the lockspace is gone.
	Left()
}

// Tap sees the stream of a session that stands for its machine.
type Tap interface {
	// Attach adds to the first message of a stream, and returns the position that it has stated. Requested gets that under the mutex.
	Attach(*gulmv1.SessionRequest) logpos.Position
	Requested(stated logpos.Position)
	// Resume takes the position that the master of a new stream has told. An error ends the stream. The mutex is held.
	Resume(told logpos.Position, inDoubt bool) error
	// Beat adds to a heartbeat.
	Beat(beat *gulmv1.SessionRequest, now time.Time)
	// Fill adds to any message. The mutex is held.
	Fill(*gulmv1.SessionRequest)
	// Record takes a message before any of its results is passed on. After an error the message is dropped. The mutex is held.
	Record(*gulmv1.SessionReply) error
	// After takes the message again, after its results.
	After(*gulmv1.SessionReply)
	// Expired is called when the servers have ended the session.
	Expired()
}

// NoTap is the Tap of a session behind a node daemon.
type NoTap struct{}

func (NoTap) Attach(*gulmv1.SessionRequest) (p logpos.Position) { return p }
func (NoTap) Requested(logpos.Position)                         {}
func (NoTap) Resume(logpos.Position, bool) error                { return nil }
func (NoTap) Beat(*gulmv1.SessionRequest, time.Time)            {}
func (NoTap) Fill(*gulmv1.SessionRequest)                       {}
func (NoTap) Record(*gulmv1.SessionReply) error                 { return nil }
func (NoTap) After(*gulmv1.SessionReply)                        {}
func (NoTap) Expired()                                          {}
