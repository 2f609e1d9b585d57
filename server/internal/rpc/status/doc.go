// Package status builds what a lock server tells about itself and the cluster: nodes, lockspaces, journals, fence
// ledgers, and one record for each wait, exhausted limit and degraded state.
//
// It writes no sentence: it gives facts to package diagnosis, which words them.
//
// It only reads: it proposes no command, and knows nothing of callers or their permissions. It remembers only what one
// look cannot tell, such as the age of a wait. Each field of a node is set in nodeToWire, which every reply uses.
//
// wire.go has the conversions that both the handlers of package rpc and its status need.
package status
