// Package reclaim keeps a daemon working when its machine is short of memory.
//
// To free a cached inode, GFS2 and OCFS2 release its locks, and may wait for the node daemon, a lock server and a fence agent. If
// one of those frees inodes to get memory, it waits for itself, and not even SIGKILL ends it. If its pages are evicted, it
// misses heartbeats. So both daemons are I/O flushers (prctl(2), PR_SET_IO_FLUSHER), which never enter a file system to get memory, and
// their memory is locked.
//
// Child processes inherit the first, which fence agents need for the same reason. They inherit neither the memory lock nor the
// ambient capability that the lock server's unit grants for it.
package reclaim
