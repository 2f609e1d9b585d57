package client

import "os/exec"

// Inherit prepares a command that is not started yet: if this program ends without Logout, its locks
// stay held until the process of the command has ended, and all processes that it leaves behind. Logout
// releases them at once: wait for the command first.
//
// The process has one more open file, after those in cmd.ExtraFiles. A process that closes files
// which it does not know does not keep the locks.
func (n *Node) Inherit(cmd *exec.Cmd) {
	n.family.Inherit(cmd)
}

// KeepOverExec prepares for syscall.Exec: the program that replaces this one keeps the locks, and so do
// its children, until all have ended. Processes that this program starts from now on keep them, too.
//
// Without the node daemon the error wraps ErrInvalid: the new program would send no heartbeats, and the
// machine would be fenced.
func (n *Node) KeepOverExec() error {
	return n.family.KeepOverExec()
}
