package rpc

import (
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

// The functions here are for the console of the same server. They also answer without a master, from the
// state that this server has applied. Ages count up to now, which is unix milliseconds by the master's clock.

// Contended returns the resources and files with waiting requests, at most limit.
func (e *Edge) Contended(limit int, now int64) ([]*gulmv1.Resource, []*gulmv1.RangeFile) {
	waits := false
	e.cfg.Machine.View(func(s *state.State) {
		counts := s.Locks().Counts()
		waits = counts.Waiting+counts.Converting+counts.Ranges.Waiting > 0
	})
	if !waits {
		return nil, nil
	}
	return e.collect(&gulmv1.LocksRequest{Contended: true, Limit: uint32(limit)}, now)
}

// Named returns the resources and files with a name, and the further slots of such a job. An empty lockspace means all.
func (e *Edge) Named(lockspace string, name []byte, now int64) ([]*gulmv1.Resource, []*gulmv1.RangeFile) {
	return e.collect(&gulmv1.LocksRequest{Lockspace: lockspace, Prefix: name, WholeName: true}, now)
}

// collect returns what the Locks call would list.
func (e *Edge) collect(req *gulmv1.LocksRequest, now int64) (resources []*gulmv1.Resource, files []*gulmv1.RangeFile) {
	w := e.newLister(req, func(part *gulmv1.LocksReply) error {
		resources, files = append(resources, part.GetResources()...), append(files, part.GetRangeFiles()...)
		return nil
	})
	w.now = now
	w.list()
	w.flush(true)
	return resources, files
}

// Walk calls yield for every resource and file with the sessions that have or want it, until it returns false. The slices are valid
// only during the call.
func (e *Edge) Walk(yield func(lockspace string, name []byte, sessions []uint64) bool) {
	w := e.newLister(&gulmv1.LocksRequest{}, nil)
	var sessions []uint64
	more := true
	w.state.Locks().Walk(func(r *lock.ResourceState) bool {
		sessions = sessions[:0]
		for i := range r.Locks {
			sessions = append(sessions, uint64(r.Locks[i].Session))
		}
		more = yield(w.names[r.Lockspace], r.Name, sessions)
		return more
	})
	if !more {
		return
	}
	for f := range w.state.Locks().Ranges().Walk() {
		sessions = sessions[:0]
		for i := range f.Ranges {
			sessions = append(sessions, f.Ranges[i].Owner.Session)
		}
		for i := range f.Waits {
			sessions = append(sessions, f.Waits[i].Owner.Session)
		}
		if !yield(w.names[f.Lockspace], f.Name, sessions) {
			return
		}
	}
}

// RecentFences returns the fences that ended after a moment or have not ended, by the node, in unix milliseconds.
func (e *Edge) RecentFences(after int64) (all []*gulmv1.Fence) { return e.model.RecentFences(after) }
