package programs

import (
	"path/filepath"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func (p *Programs) createMark(r *Record) error {
	if err := remakeDir(filepath.Join(p.dir, proc.MarkDir), 0o755); err != nil {
		return err
	}
	if err := proc.CreateMark(p.dir, r.LoginID, r.UID); err != nil {
		return err
	}
	return p.share(r, proc.MarkDir)
}

// markKilled tells the gulm_tool processes of a job that it is being ended: its parent then reports no success, and its guard sends no
// second SIGTERM.
func (p *Programs) markKilled(job jobtree.Condemned, reason gulmv1.KillReason) {
	if job.Unexamined && reason == leaseExpiring {
		return // the guard would take it for a SIGTERM that was sent. warn sets it, if it gets that far
	}
	for _, login := range job.Logins {
		if err := proc.SetMark(p.dir, login, reason); err != nil {
			p.Log.Warn("kill of a job is not marked: it may be signalled twice", "pid", job.Keepers[0].PID, "err", err)
		}
	}
}

// reportGuardsKill does for a finished job that its guard has ended what announce does for the daemon's own kills.
func (p *Programs) reportGuardsKill(r *Record) {
	terms := p.termsOf(r)
	if terms.Exec.Job == "" || p.endingOf(r).Reason != 0 || proc.MarkOf(p.dir, r.LoginID) != unsupervised {
		return
	}
	p.report(killedJob{Key: terms.Exec.Job, Lockspace: string(terms.Lockspace), Lock: string(terms.Lock), Process: r.String(), Reason: unsupervised})
	// If this is not saved, the next process finds the mark again.
	_ = p.update(r, func() { r.Hold, r.Ending = minHold{}, ending{Reason: unsupervised, At: p.kernel.Uptime()} })
}
