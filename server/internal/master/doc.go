// Package master does the work of the master. It is the only part of the server that makes decisions by the clock.
// This package runs the terms; the packages below it expire, fence and batch during one of them.
//
// A term begins when raft makes this server its leader. The takeover waits until
// the state holds everything that was ever committed, commits the new term, and
// gives every node a grace period of one full expiry time; only then does the server
// serve. What remains to be done, such as pending fences, is derived from the state,
// never from memory, so it does not matter at which step the previous master failed.
//
// Every goroutine ends with its term, except the one that tells the next master how fence attempts have ended.
package master
