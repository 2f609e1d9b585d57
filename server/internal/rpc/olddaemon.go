package rpc

import (
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/internal/state"
)

// A node daemon must report the log position of its whole machine. One before release 0.4.0 reports none, so the master could not
// tell whether its kernel or its applications have seen lost entries.

var errOldDaemon = gulmerr.New(gulmerr.ErrVersion, "this node daemon is older than %s: upgrade gulm_noded", transport.OldestRelease)

// checkDaemonLogin returns errOldDaemon for the login of such a daemon.
func checkDaemonLogin(req *gulmv1.LoginRequest) error {
	isDaemon := req.GetProgram() == nil && req.GetProcess() == state.DaemonProcess
	if isDaemon && req.GetMachine() == nil {
		return errOldDaemon
	}
	return nil
}

// checkDaemonAttach returns errOldDaemon for the first message of such a daemon, which has logged in with an earlier master.
func checkDaemonAttach(first *gulmv1.SessionRequest) error {
	if first.GetPrograms() != nil && first.GetMachine() == nil {
		return errOldDaemon
	}
	return nil
}
