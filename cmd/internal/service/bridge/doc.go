// Package bridge keeps a planned restart from deadlocking a machine with a cluster file system.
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
package bridge
