// Package runcmd has the commands of gulm_tool that need only the node daemon. The main one is "run": it takes a lock and then
// becomes the command that needs it. With a lease or a maximum run time, its child does both.
//
// # The guard
//
// This part ends a leased job whose node daemon does not. A lease ends when the daemon is silent, so the job's end must not
// depend on that daemon.
//
// The guard is a process of its own, in a session of its own. It therefore outlives a command that leaves descendants behind, and
// continues when gulm_tool or its process group is stopped or killed. It holds no lock, and talks to no daemon.
package runcmd
