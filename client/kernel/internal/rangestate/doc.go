// Package rangestate is the state machine of a node's delegation of one range of inodes. ../../DESIGN.md has the protocol.
//
// Step takes an event, and returns the next state and what the caller has to do. If the next state has another Note,
// the caller stores that first; if it cannot, it uses the result of Fail instead. The caller owns the locks, the file
// and the clock, so package central and the exhaustive search in the tests run the same code.
package rangestate
