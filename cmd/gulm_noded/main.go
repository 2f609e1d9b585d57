// Command gulm_noded is the node daemon: one on each machine that uses locks. Local programs need no
// settings and no certificates, and their end costs no machine.
//
// Exit status: 0 stopped on request, 1 the daemon failed, 2 wrong usage or unusable settings.
package main

import (
	"os"
	"runtime/debug"

	"lock_gulmd/cmd/internal/noded"
	"lock_gulmd/cmd/internal/service"
)

func main() {
	debug.SetTraceback("crash") // otherwise a panic exits with status 2, after which no init system restarts the daemon
	os.Exit(noded.MainWith(service.ProtectFromReclaim, os.Args[1:], os.Stdout, os.Stderr))
}
