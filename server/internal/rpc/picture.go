package rpc

import (
	"bytes"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

// The functions here are for the console of the same server. They also answer without a master, from the
// state that this server has applied.

// Contended returns the resources and files with waiting requests, at most limit.
func (e *Edge) Contended(limit int) ([]*gulmv1.Resource, []*gulmv1.RangeFile) {
	waits := false
	e.cfg.Machine.View(func(s *state.State) {
		counts := s.Locks().Counts()
		waits = counts.Waiting+counts.Converting+counts.Ranges.Waiting > 0
	})
	if !waits {
		return nil, nil
	}
	return e.collect(&gulmv1.LocksRequest{Contended: true, Limit: uint32(limit)})
}

// Resource returns the resource with this name or, if there is none, the files.
func (e *Edge) Resource(lockspace string, name []byte) (*gulmv1.Resource, []*gulmv1.RangeFile) {
	resources, files := e.collect(&gulmv1.LocksRequest{Lockspace: lockspace, Prefix: name, WholeName: true})
	if len(resources) > 0 && bytes.Equal(resources[0].GetName(), name) { // and not a further slot of that job
		return resources[0], nil
	}
	return nil, files
}

// collect returns what the Locks call would list.
func (e *Edge) collect(req *gulmv1.LocksRequest) (resources []*gulmv1.Resource, files []*gulmv1.RangeFile) {
	w := e.newLister(req, func(part *gulmv1.LocksReply) error {
		resources, files = append(resources, part.GetResources()...), append(files, part.GetRangeFiles()...)
		return nil
	})
	w.list()
	w.flush(true)
	return resources, files
}

// Found is the name of a resource.
type Found struct {
	Lockspace string
	Name      []byte
}

// Find returns resources whose names contain a text in any case, at most limit.
func (e *Edge) Find(part string, limit int) (found []Found) {
	w := e.newLister(&gulmv1.LocksRequest{}, nil)
	wanted := bytes.ToLower([]byte(part))
	w.state.Locks().Walk(func(r *lock.ResourceState) bool {
		if bytes.Contains(bytes.ToLower(r.Name), wanted) {
			found = append(found, Found{w.names[r.Lockspace], bytes.Clone(r.Name)})
		}
		return len(found) < limit
	})
	return found
}

// RecentFences returns the fences that ended after a moment or have not ended, by the node, in unix milliseconds.
func (e *Edge) RecentFences(after int64) (all []*gulmv1.Fence) { return e.model.RecentFences(after) }
