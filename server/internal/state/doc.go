// Package state is the whole replicated state: members, sessions with their
// request numbers, locks and journals. Only Apply changes it: a pure function
// of the state and one command, the same on every server. A refused command is
// an answer, not an error.
//
// # Exactly once
//
// Each session numbers its requests from 1 without gaps. The state remembers the
// highest number applied and keeps the replies until the session confirms them,
// so a request that is sent again after a lost stream or a new master gets the
// answer that it got the first time.
//
// # Failed nodes
//
// Commands that expire a node or settle its fence carry the term of the master
// that decided them and are refused once a newer term has begun. Locks of an
// expired node are released by FenceSucceeded and FenceAcknowledged, or by a login after
// a reboot, and by nothing else; under retained.PolicyLease by LeaseEnded as well.
// Package retained has the table of events and conditions.
package state
