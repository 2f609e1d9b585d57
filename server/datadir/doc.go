// Package datadir reads the data directory of a lock server, for programs that must not link the server and Raft.
//
// stored.go decodes the configuration that a lock server has stored, and the keys of its secrets.
package datadir
