package client

import "time"

// WithMaxTime limits how long the commands of a job may run, counted from the start of the first; see Command and Exec. The node
// daemon then sends SIGTERM to all processes that keep the lock, and SIGKILL ten seconds later, even if this process has exited or no
// lock server is reachable. It does not limit the function of RunLocked itself. 0 means no limit.
//
// No command starts if the limit cannot be enforced: the error wraps ErrInvalid without a node daemon, and gulmerr.ErrVersion if
// that is too old.
func WithMaxTime(d time.Duration) RunOption { return func(r *run) { r.maxTime = max(d, 0) } }
