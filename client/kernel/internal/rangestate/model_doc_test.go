//go:build e2e

// The files model_*.go have a model of delegated inodes (../../DESIGN.md), and a breadth-first search of all its
// states within bounds. Its daemons run the product's state machine, package rangestate. The servers, the kernels and the
// daemons' handling of single locks are models.
//
// The model has two nodes with two lock numbers each, one range, the modes NL, PR and EX, and an ordered queue in each direction
// between a daemon and the lock servers. A kernel and its daemon exchange a message in one step. Cancels, limits, the loss of log
// entries, and blocking callbacks other than the recall are left out: a kernel may weaken any lock at any time.

package rangestate_test
