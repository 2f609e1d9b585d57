// Package rangelock has the byte ranges and flock locks of one session. It owns the calls that wait for ranges, the book of what the servers
// hold, and the files that are delegated to this node, whose ranges it serves without a message.
//
// It calls packages core, rangebook and locks, the last for the lock that stands for a delegation, and works under the session's mutex.
// Its exported calls are documented in full in package client.
//
// Ranges have no handle, and a grant replaces what its owner had there. So a grant whose caller has got an error is undone only when no open
// request of that owner overlaps it.
package rangelock
