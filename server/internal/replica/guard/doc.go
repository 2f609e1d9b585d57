// Package guard wraps the stores that raft sees. The first error or stalled call poisons them for the rest of the
// process; a call that finds the disk full waits for free space instead.
package guard
