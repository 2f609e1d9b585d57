package fcntl

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"

	"lock_gulmd/client"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/ranges"
)

// A GFS2 that has withdrawn reports no closes, so the record of held locks can outlast its mount. This file ends it.

// mountsFile says, by file system, to which mount the entries of the held file belong. It is a file of its own because release 0.5.0
// rewrites the held file without what it does not know.
const mountsFile = "fcntl-mounts"

// unknownMount is a mount that began under release 0.5.0. The record may be of this mount or of a former one.
const unknownMount = 0

func readMounts(dir string) (map[uint32]uint64, error) {
	path := filepath.Join(dir, mountsFile)
	data, err := host.ReadFile(path, host.MaxState)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var mounts map[uint32]uint64
	if err := json.Unmarshal(data, &mounts); err != nil {
		return nil, fmt.Errorf("%s is damaged, so the held locks are unknown: reboot this node", path)
	}
	return mounts, nil
}

// followMount forgets the locks of a file system if their mount has ended. It reports whether there is a mount now.
func (s *Server) followMount(f *fileSystem) bool {
	mount, mounted := s.cfg.Spaces.Mount(f.id)
	if !mounted || mount != unknownMount && mount != f.mount {
		s.endMount(f)
	}
	f.mount = mount
	return mounted
}

// endMount forgets all locks of a file system. The lock servers have released them when the node left the lockspace.
func (s *Server) endMount(f *fileSystem) {
	f.space, f.joined, f.earlier = nil, false, false
	for _, h := range s.holdings {
		if h.fs == f.id {
			s.endDoubt(h)
			s.set(h, ranges.Everything)
			s.tidy(h)
		}
	}
}

// recordMount makes the record that of the present mount. It precedes the mount's first lock, which the next process would forget otherwise.
func (s *Server) recordMount(f *fileSystem) error {
	if f.mount == unknownMount || f.mount == s.mounts[f.id] {
		return nil
	}
	if err := s.held.rewrite(s.changes); err != nil { // first: the file may have had no room for the end of the former locks
		return err
	}
	mounts := map[uint32]uint64{}
	maps.Copy(mounts, s.mounts)
	mounts[f.id] = f.mount
	data, err := json.Marshal(mounts)
	if err != nil {
		return err
	}
	if err := host.ReplaceFile(filepath.Join(s.cfg.Dir, mountsFile), data); err != nil {
		return err
	}
	s.mounts = mounts
	return nil
}

// dropRefused is for a restored range that the lock servers have refused. Where another node's range conflicts with it, the record
// is wrong, since the servers give away no range of a present mount. The owner may rely on the rest, so that stays. It reports
// whether it has dropped anything.
func (s *Server) dropRefused(h *holding, refused ranges.Span, conflicts []client.RangeConflict, ownSession uint64) (dropped bool) {
	for _, c := range conflicts {
		// A conflict without an owner is a delegate that does not answer. It may have no range: a node asks for a file before it knows of ours.
		if c.Session == ownSession || c.Owner == 0 {
			continue
		}
		allowed := ranges.Read
		if c.Kind == client.RangeWrite {
			allowed = ranges.Nothing
		}
		for _, p := range h.spans.Parts(ranges.Span{Start: max(c.Start, refused.Start), End: min(c.End, refused.End)}) {
			if p.Mode > allowed {
				s.set(h, ranges.NewSpan(p.Start, p.End, allowed))
				dropped = true
			}
		}
	}
	if dropped {
		s.cfg.Log.Warn("recorded fcntl lock is dropped, another node holds it", "resource", h.name(), "pid", pidOf(client.RangeOwner(h.number)))
	}
	return dropped
}
