package main

import gulmv1 "lock_gulmd/proto/gulm/v1"

// leaseJSON is a node's lockspace under the policy lease. LeftMs is -1 unless the node
// is expired and the master answers.
type leaseJSON struct {
	Lockspace string `json:"lockspace"`
	TimeMs    int64  `json:"time_ms"`
	LeftMs    int64  `json:"left_ms"`
	Locks     uint64 `json:"locks"`
}

func leasesToJSON(n *gulmv1.Node) []leaseJSON {
	out := []leaseJSON{}
	for _, l := range n.GetLeases() {
		out = append(out, leaseJSON{l.GetLockspace(), l.GetTimeMs(), l.GetLeftMs(), l.GetLocks()})
	}
	return out
}
