// Package rpc is the gRPC edge: it authenticates callers, decodes what they
// send, calls the packages below, and encodes the answers. It decides who may
// log in and with which terms, but not which locks are granted or lost, or which node is expired.
//
// # Admission
//
// This part limits what one address or one node can take of a lock server:
// connections, calls and watches. Some file descriptors are never given to connections, so that
// the disk and the fence agents have theirs under any load.
package rpc
