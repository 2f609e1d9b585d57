package live

import (
	"errors"
	"time"
)

// State is client.State, which documents the values.
type State int32

// The states. The last two are final.
const (
	StateSafe State = iota
	StateJeopardy
	StateLost
	StateExpired
	StateClosed
)

// Change is a change of the state. That to StateClosed is not reported.
type Change struct {
	To State
	At time.Time
	// Err says why, nil for StateSafe.
	Err error
}

// Package client exports and documents these errors.
var (
	ErrLost   = errors.New("locks are lost: no lock server has answered for too long")
	ErrClosed = errors.New("node is closed")
)
