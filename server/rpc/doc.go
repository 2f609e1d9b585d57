// Package rpc is the gRPC edge: it authenticates callers, decodes what they
// send, calls the packages below, and encodes the answers. It decides who may
// log in and with which terms, but not which locks are granted or lost, or which node is expired.
package rpc
