// Package live knows whether a node's locks are held at this moment, from acknowledged heartbeats or the node daemon's proof of life.
//
// report.go keeps what a node's heartbeats tell the lock servers about its machine.
//
// pair.go encodes the files in the node daemon's run directory that change while other processes read them.
//
// # Probes
//
// This part checks regularly that a node can work, and stops its heartbeats if it cannot.
package live
