// Package machine is what a direct login does for its machine as a whole. It keeps the run directory, the log position, the proof of life
// and the watchdog, reports to the servers, and takes part in the views of lockspaces. The node daemon also logs applications in through it.
//
// It is for the node daemon and the kernel's driver, which get its parts from client.Internal. It is not for applications, and may change
// with any release. It calls packages core and job and those below them, and knows nothing of locks.
package machine
