// Package link has the connections between the servers.
//
// Its rule: raft gets a connection only after both ends have accepted each other's hello, and loses it when the disk at the other
// end leaves the roster, its certificate is revoked, or its path is dead. The hellos also carry the rosters, so the bootstrap is here.
//
// hclog.go passes raft's hclog output to slog, and limits the rate of repeated lines.
package link
