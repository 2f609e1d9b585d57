// Package lock is the lock engine: lockspaces, resources and the locks on them,
// with the semantics of the DLM. It is a pure state machine: no clock, no
// goroutine, no I/O, no map order; the same calls give the same answers on every
// server.
//
// # When is a request granted
//
// A resource has three queues: granted, converting and waiting. Held are the modes of the
// locks in the first two, those that failed nodes left included until they are released.
//
//   - A new request is granted at once if its mode is compatible with every held
//     mode and no request is queued. Otherwise it waits.
//   - A conversion is granted at once, in place, if its mode is compatible with
//     every other held mode; it may bypass queued conversions. Otherwise it is
//     queued and the lock keeps its old mode meanwhile.
//   - Whenever a lock goes or weakens, queued conversions are granted strictly
//     from the head; then waiting requests, also from the head, once there is no conversion.
//
// The flags change that as follows. No flag ever makes an incompatible lock granted.
//
//	order     Expedite    a new NL is granted at once
//	          HeadQue     queue at the head; granted at once if it is its turn there
//	          NoOrder     granted, now or later, before earlier requests
//	          QueCvt      a conversion is not granted in place while others are queued
//	instead   NoQueue     refused with TryFailed instead of queued
//	          AltPR/AltCW granted in PR, else CW, if not in its own mode (AltMode)
//	deadlock  (none)      a conversion that a queued one waits for is refused (Deadlock)
//	          ConvDeadlk  it lets go of its mode instead and is queued (Demoted)
//	          NoDlckWt    it is queued all the same
//	          NoQueue     it is refused with TryFailed
//	other     Orphan      an orphan of the node is taken over as it is
//	          Recovery    granted beside retained locks that wait for a recovery
//
// HeadQue and NoOrder may bring requests before earlier ones only so often (Limits.Bypass),
// counted on the resource until one that waits in order is granted or no request is queued;
// beyond that they change nothing.
//
// # Where to look
//
//	grantable.go  the rule: canGrant says what keeps a request from being granted
//	grant.go      grants what is queued
//	lock.go convert.go unlock.go   requests of sessions
//	callback.go   which holders are asked to give way
//	value.go      what a grant does with the value block
//	retained.go   what becomes of locks when their session ends
//	recovery.go   requests that pass retained locks
//	blocked.go    what blocks each request, for displays
//	deadlock.go cycle.go   cycles of waits over several resources
//	inodes.go     ranges of inodes whose locks a session grants by itself
//	sharing.go    readers share such a range, and inodes return to it
//	ranges.go     byte ranges of files (package byterange)
//
// # Memory
//
// Everything that grows with the number of locks is in arenas of package slab: the
// garbage collector has nothing to follow, and Clone only shares pages that are copied when
// next written to.
package lock
