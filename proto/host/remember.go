package host

import "sync/atomic"

type answers struct {
	hardware    string
	inContainer bool
}

// remembered is nil until Remember is called.
var remembered atomic.Pointer[answers]

// RememberHardware fixes the results of Hardware and InContainer for this process. It is for a daemon that logs in during a restart, when
// systemd may have removed its credentials, and may block reads of /proc/1/cgroup.
func RememberHardware() { remembered.Store(&answers{Hardware(), InContainer()}) }
