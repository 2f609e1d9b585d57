// Package transport opens the connections of clients and lock servers, and forwards their calls.
//
// lobby.go bounds the connections for whose callers a port is waiting.
//
// A full lobby closes an old connection instead of rejecting the new one. Otherwise silent connections would keep
// every caller out until they time out, although a real caller needs its place only for a moment.
//
// # Dialing
//
// This part connects to lock servers over gRPC.
//
// # Forwarding
//
// This part passes gRPC calls on to a lock server without reading their messages. A node daemon forwards the
// calls of programs, and a standby those of nodes that do not reach the master.
package transport
