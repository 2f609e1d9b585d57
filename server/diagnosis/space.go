package diagnosis

import (
	"cmp"
	"fmt"
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// isSecondHand reports whether the best answer's record is about the disk of another server that has answered itself.
func (c *Cluster) isSecondHand(w *gulmv1.Wait) bool {
	kind := Kind(w.GetKind())
	return (kind == KindDiskLow || kind == KindDiskFull || kind == KindDiskSlow) && slices.ContainsFunc(c.Answers, func(a Answer) bool {
		return a.Name == w.GetServer() && a.Status != nil && a.Status != c.Best
	})
}

// HasFullDisk reports whether a lock server waits for free space.
func (c *Cluster) HasFullDisk(server string) bool {
	return slices.ContainsFunc(ofKind(c.Waits(), KindDiskFull), func(w *gulmv1.Wait) bool { return w.GetServer() == server })
}

// fullDisks is the finding for a cluster that has no quorum because of full disks.
func (c *Cluster) fullDisks() finding {
	f, servers := finding{kind: KindFullQuorum}, []string{}
	for _, w := range ofKind(c.Waits(), KindDiskFull) {
		f.details, servers = append(f.details, w.GetText()), append(servers, w.GetServer())
	}
	slices.Sort(servers)
	f.values = []string{"{servers}", list(servers, "and")}
	return f
}

// DiskSpace is what is free in the data directory of a lock server that is full, or nearly so. Sizes are bytes.
type DiskSpace struct {
	Server, Dir          string
	Free, Needed, Inodes uint64
	Full, FewInodes      bool
}

// Wait returns its record.
func (d DiskSpace) Wait() *gulmv1.Wait {
	free := fmt.Sprintf("%d MiB", d.Free>>20)
	if d.FewInodes {
		free += " and " + Count(int(d.Inodes), "inode", "inodes")
	}
	f := Fact{Kind: KindDiskFull, Server: d.Server, Report: fmt.Sprintf("%s has %s free", cmp.Or(d.Dir, "its data directory"), free)}
	switch {
	case !d.Full:
		f.Kind = KindDiskLow
	case d.Free < d.Needed:
		f.Report += fmt.Sprintf(", and is full until there are %d MiB", (d.Needed+1<<20-1)>>20)
	case d.FewInodes:
		f.Report += ", and is full until there are more inodes"
	default:
		f.Report += ", but counts as full: check the disk quota of the server's user"
	}
	return f.Wait()
}
