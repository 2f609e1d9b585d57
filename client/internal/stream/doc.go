// Package stream keeps a session's stream to the master: it attaches, sends heartbeats and requests, and replaces a stream that is silent.
//
// No timeout ends an attached stream. A timeout starts the search for a successor, and the stream ends when that is attached. Heartbeats use
// the same stream, writer and reader as requests: a separate call would keep a node alive whose stream does not work.
//
// events.go passes a node's events to an application that may be slow to read them.
//
// # The pipeline
//
// This part numbers a session's requests and keeps them until they are answered, so that each is applied once.
package stream
