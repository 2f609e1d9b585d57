// Package demo shows a cluster at work, with nothing to install: real lock servers, real
// nodes, a shared file as their disk, and machines that fail while they write.
//
// One executable is all programs: the demo creates links to it that are named
// lock_gulmd, fence_process and demo_node, and starts those. It uses only loopback
// addresses and one temporary folder, which is removed at the end.
package demo

import "lock_gulmd/cmd/internal/dev/localcluster"

// Names under which the executable is started as one of the other programs.
const (
	AsServer = localcluster.ServerBinary
	AsAgent  = localcluster.AgentBinary
	AsNode   = "demo_node"
)
