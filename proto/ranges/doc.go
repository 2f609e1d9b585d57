// Package ranges has the byte ranges and the ranges of inodes that clients and lock servers must treat alike. It is pure, because the replicated state uses it.
//
// # Byte ranges
//
// This part splits and joins the byte ranges that one owner holds in a file, as fcntl locks do.
//
// # Inodes
//
// This part says which locks of GFS2 and OCFS2 are delegated together, and names their delegations. The lock servers and the
// node daemons must agree on all of it, and the log depends on it: a change needs a new level.
package ranges
