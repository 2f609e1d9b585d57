package diagnosis

import (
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
