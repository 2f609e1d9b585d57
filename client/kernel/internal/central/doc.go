// Package central lets the lock servers manage the locks of a machine's kernel DLM. For the kernel it is a cluster of
// its own, all on loopback addresses: the master, which manages all locks, and the other members, which only
// answer its questions for a status. Each request of the kernel goes to the lock servers as one of this node, so the kernels of
// different machines never talk to each other.
//
// The master is member number 1, below all others, for two reasons: the kernel asks the lowest member how far the others
// are with a recovery, and takes the slots of all members from it. A slot is one more than the number of the journal.
//
// The kernel keeps its locks when members come and go. It tells them to a new master only, and each process of the node daemon is
// one: the controller of the DLM then stops and starts this kernel alone, and the lists are compared. Users of the file system on this
// machine wait meanwhile, those on other machines do not.
//
// That is why the master speaks version 3.1 of the protocol, which has no acknowledgements of its own. client/kernel/DESIGN.md says
// why version 3.2 was rejected.
//
// # The shrinker
//
// [Shrinker] makes the kernel release unused locks when the lock servers have too many, and reports the requests that wait for that.
//
// GFS2 and OCFS2 keep two to four locks for each cached inode until the inode is evicted. The only interface for that is
// /proc/sys/vm/drop_caches. A write to it returns when the node daemon has answered the unlocks, and cannot be interrupted. A thread
// of the daemon would keep a killed daemon from exiting, so a child process writes, and nothing waits for its end.
package central
