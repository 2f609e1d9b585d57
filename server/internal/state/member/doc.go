// Package member knows the nodes: which are logged in, in which incarnation, with which
// sessions, which have failed, and the record of their fences. It has no clock, no goroutine and
// no I/O; stamps are the master's clock, kept for display, and decide nothing.
//
// A node changes its state in these ways only:
//
//	logged out --login--> logged in --logout of the last session--> logged out
//	logged in --expire--> expired --fence succeeded or acknowledged--> fenced
//	expired --its leases ended, and nothing else waits for it--> fenced
//	fenced --login--> logged in (as the next incarnation)
//
// A node expires and its fence becomes pending in one step, and its sessions end with the
// fence: at no moment could the fence of a failed node be forgotten.
package member
