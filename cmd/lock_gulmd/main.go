// Command lock_gulmd is the lock server: one, three, four or five of them serve
// the locks of a cluster. Started without options it reads its configuration
// from /etc/gulm; lock_gulmd --help lists the options.
//
// Exit status: 0 stopped on request, 1 the server failed, 2 wrong usage or an
// unusable configuration, 3 an operator has shut it down or removed it from the cluster.
package main

import (
	"os"
	"runtime/debug"

	"lock_gulmd/cmd/internal/lockserver"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/fence"
)

func main() {
	debug.SetTraceback("crash") // otherwise a panic exits with status 2, after which no init system restarts the daemon
	fence.Supervise()
	os.Exit(lockserver.MainWith(service.ProtectFromReclaim, os.Args[1:], os.Stdout, os.Stderr))
}
