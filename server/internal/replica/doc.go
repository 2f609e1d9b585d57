// Package replica keeps one deterministic machine identical on all servers of a
// cluster. It drives hashicorp/raft and puts guards around it, since the newest
// release of that library has open faults which were reproduced: see DESIGN.md
// for each fault and its guard.
//
// Commands and snapshots are opaque bytes here. The caller of Open supplies the
// machine, the folder and the way to reach the other servers, proposes commands
// while it leads, and ends the process when Fatal is called.
package replica
