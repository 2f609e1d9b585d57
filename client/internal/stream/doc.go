// Package stream keeps a session's stream to the master: it attaches, sends heartbeats and requests, and replaces a stream that is silent.
//
// events.go passes a node's events to an application that may be slow to read them.
//
// # The pipeline
//
// This part numbers a session's requests and keeps them until they are answered, so that each is applied once.
package stream
