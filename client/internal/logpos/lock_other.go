//go:build !linux

package logpos

import (
	"errors"
	"os"
)

// LockAlone always fails.
func LockAlone(*os.File) error { return errors.New("the node daemon is supported on Linux only") }
