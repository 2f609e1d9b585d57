package session

import (
	"context"
	"errors"
	"time"

	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
)

// maxReason bounds the explanation of a result.
const maxReason = 512

// runOf describes the run that has got a lock.
func runOf(l *Lock) *gulmv1.Run {
	return &gulmv1.Run{Lockspace: []byte(l.Lockspace().name), Lock: []byte(l.Name()), Token: l.Token()}
}

// noteGrant tells the node daemon of a grant. A supervised or leased run is about to add a job, which does that too.
func (r *run) noteGrant(ctx context.Context, l *Lock) {
	if r.supervisor == nil && l.Lockspace().core.Lease() == 0 {
		l.Lockspace().node.jobs.NoteRun(ctx, runOf(l))
	}
}

// startsOver is the error of a Supervisor that rejects a login, in order to repeat the run in another process.
type startsOver struct{ error }

func (e startsOver) Unwrap() error { return e.error }

// noteSkipped precedes the logout of a session whose job has not started.
func (r *run) noteSkipped(n *Node, name string, err error) {
	result := &gulmv1.Run{
		Lockspace: []byte(r.lockspace), Lock: []byte(name), Result: gulmv1.RunResult_RUN_RESULT_SKIPPED,
		WaitedMs: time.Since(r.deadline.Add(-r.wait)).Milliseconds(),
	}
	sessionEnded := stream.EndsSession(err) || errors.Is(err, ErrLeaseExpired)
	standsAgain := r.config.stands && r.wait < 0 && errors.Is(err, ErrLimit)
	taken := (*job.TakenError)(nil)
	switch {
	case sessionEnded, standsAgain, errors.As(err, &startsOver{}):
		result.Result = gulmv1.RunResult_RUN_RESULT_REPEATED
	case errors.As(err, &taken): // without the name of the lock, which the line has anyway
		result.Reason = text.Clip(taken.Error(), maxReason)
	case err != nil:
		result.Reason = text.Clip(err.Error(), maxReason)
	}
	n.jobs.SetResult(result)
}

// noteEnd precedes the logout of a session whose job has returned an error or nil, or else has panicked.
func noteEnd(l *Lock, returned bool, err error) {
	result := runOf(l)
	switch {
	case !returned:
		result.Result, result.Reason = gulmv1.RunResult_RUN_RESULT_FAILED, "its function did not return"
	case err != nil:
		result.Result, result.Reason = gulmv1.RunResult_RUN_RESULT_FAILED, text.Clip(err.Error(), maxReason)
	default:
		result.Result = gulmv1.RunResult_RUN_RESULT_RELEASED
	}
	l.Lockspace().node.jobs.SetResult(result)
}

// AnnounceExec promises that this process does no work under its locks before it calls Exec. The node daemon kills it if it has a
// lock and stays stopped until then.
func (n *Node) AnnounceExec() {
	if n.cfg.local {
		_ = n.jobs.Family.AnnounceExec(n.cfg.Socket) // else it keeps its lock while it is stopped, like any other holder
	}
}
