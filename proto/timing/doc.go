// Package timing holds the deadlines by which nodes and lock servers judge each
// other. All of them are functions of two settings, heartbeat_rate and
// allowed_misses, so that both sides apply rules that fit together.
//
// What must hold is that a node stops using its locks before the servers may give
// them to others. With E for the expiry time, counted from when the node sent the
// newest heartbeat that was acknowledged:
//
//	E/2                              node: jeopardy, start nothing new
//	at most 5E/6                     node: its locks are lost
//	7E/8                             master: earliest expiry, through another session of the node
//	E                                master: earliest expiry, through the session itself
//
// The node counts from before it sent the heartbeat, the master from after it
// arrived. A slow network therefore only widens the gap.
//
// timelimit.go bounds the wait for calls that cannot be cancelled, such as reads from a disk that hangs.
//
// poll.go lets the periodic checks of a server share their wake-ups. Waking an idle process costs more than most checks do.
//
// tick.go has what the loops of a lock server use to keep time.
package timing
