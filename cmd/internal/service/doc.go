// Package service has what both daemons need from their machine and its service manager.
//
// # Last good settings
//
// This part lets a daemon restart although its files have become unusable: one that stayed down would leave leased
// jobs unsupervised, get its machine fenced, or cost the cluster its quorum.
//
// A running daemon keeps a record of its settings and certificates that lasts until the next boot. A process that continues
// its work uses the record instead of files that fail --check, and reports their faults until they are corrected.
//
// # Systemd
//
// This part tells systemd the state of a service, asks for that of the machine, and starts units that must not wait for their turn.
//
// # The bridge
//
// This part keeps a planned restart from deadlocking a machine with a cluster file system.
//
// A task that evicts an inode may wait for the node daemon, and that for a lock server. systemd may wait for this task before it
// can start either: it may evict inodes itself to get memory, and on Linux 6.1 it creates no cgroup and no mount meanwhile. No order
// of steps avoids that, since any unit's start can block systemd.
//
// So before a daemon stops, a second process of it starts: the bridge. It is an I/O flusher, and has nothing left to ask of systemd.
// Normally the next daemon ends it unused. If that one is late, the bridge runs as the daemon until it comes.
//
// A blocked systemd may hold the kernel's cgroup mutex. Reading /proc/PID/cgroup then blocks, and so does the start of any Go
// program. From the old daemon's last answer to the next one's first, nothing may depend on either.
//
// # Memory pressure
//
// This part keeps a daemon working when its machine is short of memory.
//
// To free a cached inode, GFS2 and OCFS2 release its locks, and may wait for the node daemon, a lock server and a fence agent. If
// one of those frees inodes to get memory, it waits for itself, and not even SIGKILL ends it. If its pages are evicted, it
// misses heartbeats. So both daemons are I/O flushers (prctl(2), PR_SET_IO_FLUSHER), which never enter a file system to get memory, and
// their memory is locked.
//
// Child processes inherit the first, which fence agents need for the same reason. They inherit neither the memory lock nor the
// ambient capability that the lock server's unit grants for it.
//
// # Timer slack
//
// This part lets the kernel merge the timer wake-ups of this process.
package service
