// Package raftlog passes raft's hclog output to slog, and limits the rate of repeated lines.
package raftlog
