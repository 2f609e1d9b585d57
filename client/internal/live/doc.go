// Package live knows whether a node's locks are held at this moment, from acknowledged heartbeats or the node daemon's proof of life.
//
// Timers only send the events in time. Each check compares the deadline with the clock, so a process that was stopped notices the loss of its
// locks before any timer has fired. An acknowledgement counts from when its heartbeat was sent, so old ones prove nothing.
//
// report.go keeps what a node's heartbeats tell the lock servers about its machine.
//
// pair.go encodes the files in the node daemon's run directory that change while other processes read them.
//
// # Probes
//
// This part checks regularly that a node can work, and stops its heartbeats if it cannot.
package live
