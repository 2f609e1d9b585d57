package diagnosis

import (
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// storage returns one finding for the storage that has failed for all its users, and one for each node that has lost other storage.
// Their remedies differ: fencing a node helps only if another one can replay its journal.
func (c *Cluster) storage(now time.Time) (all []finding) {
	records := ofKind(c.Waits(), KindNodeStorage)
	everywhere := map[string]bool{}
	for _, space := range c.Best.GetKernelLockspaces() {
		everywhere[space.GetLockspace()] = isReportedByAll(space, records)
	}
	outage := finding{kind: KindStorageOutage}
	for _, w := range records {
		if everywhere[w.GetLockspace()] {
			outage.addRecord(w, now)
			outage.machines = append(outage.machines, w.GetNode())
			continue
		}
		i := slices.IndexFunc(all, func(f finding) bool { return f.node == w.GetNode() })
		if i < 0 {
			i, all = len(all), append(all, finding{kind: KindNodeStorage, node: w.GetNode()})
		}
		all[i].addRecord(w, now)
	}
	if len(outage.machines) == 0 {
		return all
	}
	slices.Sort(outage.machines)
	outage.machines = slices.Compact(outage.machines)
	outage.values = []string{"{nodes}", list(outage.machines, "and")}
	return slices.Insert(all, 0, outage)
}

// isReportedByAll is false for a single member, whose own paths may be at fault.
func isReportedByAll(space *gulmv1.LockspaceInfo, records []*gulmv1.Wait) bool {
	for _, member := range space.GetView().GetMembers() {
		isOwn := func(w *gulmv1.Wait) bool {
			return w.GetNode() == member.GetNode() && w.GetLockspace() == space.GetLockspace()
		}
		if !slices.ContainsFunc(records, isOwn) {
			return false
		}
	}
	return len(space.GetView().GetMembers()) > 1
}

func (f *finding) addRecord(w *gulmv1.Wait, now time.Time) {
	f.details = append(f.details, w.GetText())
	if age := ageOf(w); age > f.age {
		f.age, f.sinceMs = age, now.Add(-age).UnixMilli()
	}
}
