// Package expiry decides that a node has failed, acknowledges heartbeats, and ends the leases of expired nodes.
//
// Its rule: a node is expired only if it was silent for the whole expiry time on this master's monotonic clock, this
// master did not stall meanwhile, a majority has confirmed the master since, and the state has seen nothing newer of
// the node. If too many nodes are missing at once, fencing is paused instead. A node that is heard is expired only
// at an operator's request, or if it blocks a kernel lockspace from behind a network partition.
//
// It only commits the expiry. Package fencing finds that in the state.
package expiry
