package timing

import "time"

// Upper bounds of Retry. A long expiry time is no reason for a slow failover.
const (
	maxFirstPause = 50 * time.Millisecond
	maxPause      = time.Second
	maxAnswer     = 500 * time.Millisecond
	maxLocate     = time.Second
	maxCall       = 3 * time.Second
	maxConnect    = 20 * time.Second
)

// minConnect leaves a busy machine time for a TLS handshake, also with a short expiry time.
const minConnect = time.Second

// DefaultExpiry is the expiry time of the default settings, for a node that has not been told another.
const DefaultExpiry = 6 * time.Second

// Retry has the timeouts and the back-off of a node or server that carries a heartbeat to the master. A new master waits one expiry
// time for each node. When it takes over, the node may just have begun an attempt that will time out. That attempt, the
// pause after it and the search for the master must fit into this grace period:
//
//	Longest + PauseMax + Locate <= LostSilence < expiry
type Retry struct {
	// PauseMin and PauseMax bound the pause between two attempts.
	PauseMin, PauseMax time.Duration
	// Answer is how long the master may leave a message unanswered before the node asks the other servers for the master.
	Answer time.Duration
	// Locate is how long the servers may take to name the master. Hold is the part of it in which a server may wait
	// for an election to end.
	Locate, Hold time.Duration
	// Call is the timeout of one attempt to take a session over.
	Call time.Duration
	// Connect is the timeout of one attempt to connect. TCP, TLS and HTTP/2 take one round trip each, and a round trip may take
	// a sixth of the expiry time.
	Connect time.Duration
	// Slow is how long a connection and its first answer may take on such a network. Other attempts go on meanwhile.
	Slow time.Duration
	// Longest bounds every timeout that delays the next attempt, however often it was extended for overloaded servers. It is above Jeopardy, so it cuts off
	// no answer that could still make the node safe.
	Longest time.Duration
}

// ForRetry returns the timeouts and the back-off for an expiry time.
func ForRetry(expiry time.Duration) Retry {
	twelfth := expiry / 12
	locate := min(2*twelfth, maxLocate)
	connect := min(max(7*twelfth, minConnect), maxConnect)
	return Retry{
		PauseMin: min(twelfth/10, maxFirstPause),
		PauseMax: min(twelfth, maxPause),
		Answer:   min(twelfth, maxAnswer),
		Locate:   locate,
		Hold:     locate / 2,
		Call:     min(6*twelfth, maxCall),
		Connect:  connect,
		Slow:     connect * 7 / 5,
		Longest:  7 * twelfth,
	}
}
