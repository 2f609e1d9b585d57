package client

import (
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// MaxSet is a number of locks that LockSet always accepts.
//
// Deprecated: Sets have no limit of their own.
const MaxSet = 128

// Deadlines are the times that a node keeps, counted from before it sent the newest acknowledged heartbeat.
//
// Deprecated: Use [timing.NodeDeadlines].
type Deadlines struct {
	// Beat is the pause between two heartbeats.
	Beat time.Duration
	// Jeopardy and Lost are when the node enters these states.
	Jeopardy, Lost time.Duration
}

// DeadlinesFor returns the deadlines for a heartbeat rate and an expiry time, or gulmerr.ErrBadConfig.
//
// Deprecated: Use [timing.ForNode].
func DeadlinesFor(rate, expiry time.Duration) (Deadlines, error) {
	d, err := timing.ForNode(rate.Truncate(time.Millisecond), expiry.Truncate(time.Millisecond))
	if err != nil {
		return Deadlines{}, gulmerr.New(gulmerr.ErrBadConfig, "%v", err)
	}
	return Deadlines{Beat: d.Beat, Jeopardy: d.Jeopardy, Lost: d.Lost}, nil
}
