// Package proc names the processes of this machine, and asks Linux about them.
//
// jobfiles.go has the files in the run directory through which the node daemon and "gulm_tool run" tell each other about jobs.
// Unlike a call, a file needs no answer from a process that may hang.
//
// # Quotas
//
// This part shares the file descriptors and streams of the node daemon among the users of its sockets.
//
// A part of the descriptors is never given out, so that the daemon can always examine and end jobs, and reach the lock servers.
// A session includes what its process needs to come back after a restart or a failover. Everything beyond that counts against the
// share of its user, of which one process gets half. So a leak stops neither other users, nor the other processes of the same one.
//
// # Notices
//
// This part writes a line to the standard error of another process, which is about to be killed.
//
// The caller never waits for the reader. No child process makes the write, since Go's vfork can stop the whole caller, and with it the
// kill. So files get no line if their file system can depend on the network or on the caller.
//
// # Accounts
//
// This part looks up users and groups: in the local files, and then with getent(1), which knows those of LDAP and SSSD.
// Package os/user knows them only with cgo, and the packages are built without it. No lookup waits longer than two seconds.
package proc
