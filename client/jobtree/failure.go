package jobtree

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"
)

// errGone is the kernel's word that a process has exited, or that it has no such thread or descriptor. No other error proves that.
var errGone = errors.New("the process has exited")

// orGone turns the errors with which /proc says so into errGone: ENOENT comes before a file is open, and ESRCH afterwards.
func orGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
		return errGone
	}
	return err
}

// confirmGone is for a process that /proc does not show. The mount option hidepid hides living ones.
func confirmGone(pid int) error {
	if pid <= 0 || errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
		return errGone
	}
	return fmt.Errorf("/proc does not show process %d: %w", pid, fs.ErrPermission)
}

// unlessGone returns nil for errGone.
func unlessGone(err error) error {
	if errors.Is(err, errGone) {
		return nil
	}
	return err
}

// IsTransient reports whether a call has failed for a reason that says nothing about its object, such as a lack of file descriptors.
func IsTransient(err error) bool {
	reasons := []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOBUFS, syscall.EINTR, syscall.EIO}
	return slices.ContainsFunc(reasons, func(reason error) bool { return errors.Is(err, reason) })
}

// gaps are what a look at a job may have missed.
type gaps struct {
	// some: a process that may be a member, or may have left a child, was not examined.
	some bool
	// err is the first call that has failed, if another attempt may succeed. It implies some.
	err error
}

// note takes the error of a query, and reports whether the query is left without an answer.
func (g *gaps) note(err error) (unanswered bool) {
	if unlessGone(err) == nil {
		return false
	}
	g.some = true
	if !errors.Is(err, fs.ErrPermission) {
		g.err = cmp.Or(g.err, err)
	}
	return true
}
