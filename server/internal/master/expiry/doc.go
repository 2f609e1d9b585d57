// Package expiry decides that a node has failed, acknowledges heartbeats, and ends the leases of expired nodes.
//
// Its rule: a node is expired only for a silence that was its own, and never because this master stalled, was
// overloaded or lost its majority. If too many nodes are missing at once, fencing is paused instead. A node that is
// heard is expired here only at an operator's request, or if it blocks a kernel lockspace from behind a network partition.
//
// It only commits the expiry. Package fencing finds that in the state.
package expiry
