//go:build !linux

package jobtree

import (
	"errors"
	"os"
	"syscall"
)

// MountCgroups fails: only Linux has cgroups.
func MountCgroups(string) error { return errors.ErrUnsupported }

// OpenCgroup fails: only Linux has cgroups.
func (*Tree) OpenCgroup(Process, string) (*os.File, error) { return nil, errors.ErrUnsupported }

// StartIn returns attr.
func StartIn(_ *os.File, attr *syscall.SysProcAttr) *syscall.SysProcAttr { return attr }

// HasCgroup returns false.
func HasCgroup(*syscall.SysProcAttr) bool { return false }

func ownedBy(string, int) bool { return false }
