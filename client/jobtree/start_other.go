//go:build !linux

package jobtree

import (
	"errors"
	"os"
	"syscall"
)

// OpenCgroup fails: only Linux has cgroups.
func (*Job) OpenCgroup() (*os.File, error) { return nil, errors.ErrUnsupported }

// StartIn returns attr.
func StartIn(_ *os.File, attr *syscall.SysProcAttr) *syscall.SysProcAttr { return attr }

// HasCgroup returns false.
func HasCgroup(*syscall.SysProcAttr) bool { return false }

func ownedBy(string, int) bool { return false }
