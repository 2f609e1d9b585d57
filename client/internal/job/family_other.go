//go:build !linux

package job

import (
	"errors"
	"os"
)

// errNoDaemon: the node daemon needs Linux.
var errNoDaemon = errors.New("the node daemon is supported on Linux only")

func lockFamily(*os.File) error { return errNoDaemon }

func lockUntilExec(uintptr) error { return errNoDaemon }

func keepOpen(*os.File) error { return errNoDaemon }

// LockAlone always fails.
func LockAlone(*os.File) error { return errNoDaemon }

func isOwnFolder(string) bool { return false }
