package status

import (
	"cmp"
	"fmt"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/replica"
)

// waitForSpace names the lock servers whose disks are full or nearly so, as far as this one has heard of them.
func waitForSpace(s replica.Status) []*gulmv1.Wait {
	out := spaceWaits(s.Server, s.Dir, s.Space)
	for _, p := range s.Peers {
		if !p.Self {
			out = append(out, spaceWaits(p.Name, p.Dir, p.Space)...)
		}
	}
	return out
}

// spaceWaits returns the record about one server's data directory, or none.
func spaceWaits(server, dir string, space replica.Space) []*gulmv1.Wait {
	free := fmt.Sprintf("%d MiB", space.Free>>20)
	if space.FewInodes() {
		free += " and " + diagnosis.Count(int(space.Inodes), "inode", "inodes")
	}
	text := fmt.Sprintf("free space on lock server %s: %s has %s free", server, cmp.Or(dir, "its data directory"), free)

	switch {
	case space.Level == replica.SpaceLow:
		return []*gulmv1.Wait{serverWait(diagnosis.KindDiskLow, server, text)}
	case !space.Full():
		return nil
	case space.Free < space.Needed:
		text += fmt.Sprintf(", and is full until there are %d MiB", (space.Needed+1<<20-1)>>20)
	case space.FewInodes():
		text += ", and is full until there are more inodes"
	default:
		text += ", but counts as full: check the disk quota of the server's user"
	}
	return []*gulmv1.Wait{serverWait(diagnosis.KindDiskFull, server, text)}
}
