// Package server assembles one lock_gulmd from its parts: the replicated log
// with the state behind it, the master's duties, and the gRPC edge. It has no
// rules about locks or nodes. Its own code handles what cannot be in the log, such
// as the servers' addresses, keys and revocation lists.
package server
