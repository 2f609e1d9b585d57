// Package handshake has the messages that open a connection between servers, the limit on unfinished handshakes,
// and the ledger that recognises an old copy of a peer's disk.
package handshake
