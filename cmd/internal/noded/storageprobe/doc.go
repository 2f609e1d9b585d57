// Package storageprobe finds shared storage that does not answer, by direct reads of the devices below the kernel's lockspaces.
// It only reports: a wrong result costs a line in the status.
//
// A read from such a device sleeps uninterruptibly. Its process cannot exit, and keeps its locks and sockets. So a second process
// reads, which shares only two pipes with the node daemon, and which the daemon never waits for. It is started once, not for each
// read, because an exec may wait for a disk too.
//
// Each read holds a lock on a file in the run directory. A device therefore has at most one outstanding read, however often the
// daemon restarts, and the next process learns from that file when the read began.
//
// An open device cannot be removed. So arrays and logical volumes are probed through the devices below them, and those are open only
// during a read, which begins while the kernel holds them open anyway.
package storageprobe
