// Package job is the side of an application that faces the node daemon: its jobs, the processes that share its locks, and its logout.
//
// The part in command.go, exec.go, jobs.go, lease.go, registered.go, session.go, taken.go, terms.go and unreported.go
// ties the processes of a job to its lock: they keep it while they run, and are killed when it is in doubt.
//
// The part in family.go, family_linux.go, family_other.go and former.go
// shows through a locked file whether a process, or any that it has started, still runs.
//
// caller.go tells a function how it was called.
//
// drop.go ends the session of an application at its node daemon, however long that daemon is away.
//
// The daemon watches only the process, so it must be told of every session that a living process no longer uses: after a logout, a
// failed login, or the session's end at the servers.
//
// The part in announcement.go and follow.go
// has the format of a leader's announcement, and decides what a watcher may say about the leader. It makes no
// requests itself.
package job
