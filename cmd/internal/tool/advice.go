package tool

import (
	"context"
	"errors"

	"lock_gulmd/proto/gulmerr"
)

// Advised is an error with its own remedy, for cases in which the general one for its
// kind would not help.
type Advised struct {
	// Err is the error.
	Err error
	// Advice is the remedy, as half a sentence.
	Advice string
}

// Error returns the error's text without the advice, which Main prints.
func (a *Advised) Error() string { return a.Err.Error() }

// Unwrap returns the error.
func (a *Advised) Unwrap() error { return a.Err }

// advices are the remedies for each kind of error. The first match counts.
var advices = []struct {
	is   error
	text string
}{
	{gulmerr.ErrNoQuorum, "start the lock servers that are down; gulm_tool status shows each of them"},
	{gulmerr.ErrNotMaster, "try again; gulm_tool status shows whether the lock servers elect a master"},
	{gulmerr.ErrShuttingDown, "try again: another server takes over"},
	{gulmerr.ErrUnknownNode, "gulm_tool node list shows the names"},
	{gulmerr.ErrNoLockspace, "gulm_tool locks shows the lockspaces that have locks"},
	{gulmerr.ErrNotPending, "nothing; gulm_tool status shows the fences that are pending"},
	{gulmerr.ErrLastQuorum, "unmount the file systems first, or repeat with --force: locks then stop until enough servers are back"},
	{gulmerr.ErrWrongState, "gulm_tool nodeinfo NODE shows its state"},
	{gulmerr.ErrPermission, "use a certificate with a gulm://CLUSTER/admin/NAME URI (--tls-cert, --tls-key, --tls-ca)"},
	{gulmerr.ErrVersion, "use the gulm_tool of the version that the servers run, or upgrade them first"},
	{gulmerr.ErrWrongCluster, "name the configuration or the servers of the right cluster (--config, --server)"},
	{gulmerr.ErrCanceled, "run it again when you are sure"},
	{gulmerr.ErrBadConfig, "correct it, or name another one"},
	{gulmerr.ErrInternal, "the server's log has the details"},
	{gulmerr.ErrUnavailable, "check that lock_gulmd is running there and that no firewall blocks its port; gulm_tool status asks all servers"},
	{context.DeadlineExceeded, "try again, or with a longer --timeout; gulm_tool status shows which server does not answer"},
}

// advice returns the remedy for err, "" if its text says so or none is known.
func advice(err error) string {
	var own *Advised
	if errors.As(err, &own) {
		return own.Advice
	}
	for _, a := range advices {
		if errors.Is(err, a.is) {
			return a.text
		}
	}
	return ""
}

// WithoutAdvice keeps the general remedy away from a refusal that names its own.
func WithoutAdvice(err error) error {
	if errors.Is(err, gulmerr.ErrWrongState) {
		return &Advised{Err: err}
	}
	return err
}
