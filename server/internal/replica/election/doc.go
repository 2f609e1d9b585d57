// Package election is the layer between raft and the network. It decides which votes and acknowledgements raft may count,
// given that a disk may have lost writes, and keeps the mark that proves that it has not.
//
// It relies on the behaviour of hashicorp/raft in detail. Review it at each upgrade of that library, with the
// table of faults in server/internal/replica/DESIGN.md.
//
// # Reachability
//
// [ReachView] decides, from the lock servers' probes of each other's client ports, whether the master should hand over
// and to whom. [Restraint] bounds those handovers. Neither has goroutines, reads a clock or makes calls.
package election
