package status

import (
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/replica"
)

// waitForSpace names the lock servers whose disks are full or nearly so, as far as this one has heard of them.
func waitForSpace(s replica.Status) (out []*gulmv1.Wait) {
	add := func(server, dir string, x replica.Space) {
		if x.Level == replica.SpaceLow || x.Full() {
			d := diagnosis.DiskSpace{Server: server, Dir: dir, Free: x.Free, Needed: x.Needed, Inodes: x.Inodes, Full: x.Full(), FewInodes: x.FewInodes()}
			out = append(out, d.Wait())
		}
	}
	add(s.Server, s.Dir, s.Space)
	for _, p := range s.Peers {
		if !p.Self {
			add(p.Name, p.Dir, p.Space)
		}
	}
	return out
}
