package rpc

import (
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/lock"
)

// JobLocks returns the resources of all jobs, for diagnosis.FoldJobs: those that run, wait or have a minimum hold, and those of failed
// nodes. Like Contended it also answers without a master, with ages up to now. It looks at no lock of other applications.
func (e *Edge) JobLocks(now int64) (resources []*gulmv1.Resource) {
	w := e.newLister(&gulmv1.LocksRequest{}, func(part *gulmv1.LocksReply) error {
		resources = append(resources, part.GetResources()...)
		return nil
	})
	w.now = now
	w.state.Locks().WalkOwned(lockBlockers+1, w.state.IsJob, w.add)
	w.flush(true)
	return resources
}

// isJobLock reports whether a job has a resource or waits for it.
func (w *lockLister) isJobLock(r *lock.View) bool {
	return slices.ContainsFunc(r.Locks, func(l lock.LockState) bool { return w.state.IsJob(l.Session, l.Entry, r.Lockspace) })
}

// jobKey is the lock of a job with all its slots.
type jobKey struct {
	lockspace uint32
	name      string
}

// roomForJob is room for a slot of a job. All slots share one place, so that a limit never cuts a job's list of holders.
func (w *lockLister) roomForJob(r *lock.View) bool {
	name, _ := names.SlotOf(string(r.Name))
	key := jobKey{r.Lockspace, name}
	listed, known := w.jobs[key]
	if !known {
		listed = w.room()
		w.jobs[key] = listed
	}
	return listed
}
