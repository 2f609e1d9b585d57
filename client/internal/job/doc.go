// Package job is the side of an application that faces the node daemon: its login, its jobs, the processes that share its locks, and its
// logout. It calls package core and those below it, and knows a lock only through [Lock].
//
// caller.go tells a function how it was called.
//
// drop.go ends the session of an application at its node daemon, however long that daemon is away.
//
// The daemon watches only the process, so it must be told of every session that a living process no longer uses: after a logout, a
// failed login, or the session's end at the servers.
// The daemon never infers a logout from a closed connection or file, since Close and an exec look the same.
//
// # Jobs
//
// This part ties the processes of a job to its lock: they keep it while they run, and are killed when it is in doubt. The node daemon
// tracks them, so no command starts without it. Under a lease, the application is a job too while the function of a run works.
//
// # Process families
//
// This part shows through a locked file whether a process, or any that it has started, still runs.
//
// # Leaders
//
// This part asks the master for the leader, and decides what a follower may say about it.
package job
