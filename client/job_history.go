package client

import (
	"errors"

	"lock_gulmd/client/joblock"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
)

// runOf describes the run that has got a lock.
func runOf(l *Lock) *gulmv1.Run {
	return &gulmv1.Run{Lockspace: []byte(l.Lockspace().name), Lock: []byte(l.Name()), Token: l.Token()}
}

// noteSkipped precedes the logout of a session whose job has not started.
func (r *run) noteSkipped(n *Node, err error) {
	standsAgain := r.Stands && r.Wait < 0 && errors.Is(err, ErrLimit)
	n.jobs.SetResult(r.Skipped(err, joblock.StartsOver(err) || standsAgain))
}

// noteEnd precedes the logout of a session whose job has returned an error or nil, or else has panicked.
func noteEnd(l *Lock, returned bool, err error) {
	result := runOf(l)
	switch {
	case !returned:
		result.Result, result.Reason = gulmv1.RunResult_RUN_RESULT_FAILED, "its function did not return"
	case err != nil:
		result.Result, result.Reason = gulmv1.RunResult_RUN_RESULT_FAILED, text.Clip(err.Error(), joblock.MaxReason)
	default:
		result.Result = gulmv1.RunResult_RUN_RESULT_RELEASED
	}
	l.Lockspace().node.jobs.SetResult(result)
}
