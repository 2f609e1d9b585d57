package boot

import "sync/atomic"

type answers struct {
	hardware    string
	inContainer bool
}

// remembered is nil until Remember is called.
var remembered atomic.Pointer[answers]

// Remember fixes the results of Hardware and InContainer for this process. It is for a daemon that logs in during a restart, when
// systemd may have removed its credentials, and may block reads of /proc/1/cgroup.
func Remember() { remembered.Store(&answers{Hardware(), InContainer()}) }
