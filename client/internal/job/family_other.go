//go:build !linux

package job

import (
	"errors"
	"os"
)

// errNotLinux: the node daemon needs Linux.
var errNotLinux = errors.New("the node daemon is supported on Linux only")

func lockFamily(*os.File) error { return errNotLinux }

func lockByte(uintptr, int64) error { return errNotLinux }

func keepOpen(*os.File) error { return errNotLinux }

func isOwnFolder(string) bool { return false }
