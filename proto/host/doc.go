// Package host reads what Linux says about this machine, its processes and its addresses, and reads and replaces its small files.
//
// procstat.go reads what the kernel says of processes and threads in their
// stat files below /proc.
//
// endpoint.go deals with the addresses of lock servers. A server that is reached over several networks has a list with
// one for each, as in "10.1.0.11:40040,10.2.0.11:40040".
//
// # Small files
//
// This part reads whole files with limits on size and time, so that a wrong path (a disk image, /dev/zero,
// a FIFO) gives an error instead of using up the memory or blocking. It also replaces whole files atomically.
//
// # Boots and hardware
//
// This part identifies the boot of this machine. Nodes and lock servers report it
// when they log in, so that the servers can tell a reboot from a lost connection.
//
// # Files of the kernel
//
// This part parses files of Linux's /proc. The callers read them, so that tests can supply the text.
package host
