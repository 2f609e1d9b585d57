package diagnosis

import (
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// storage returns one finding for all nodes whose storage fails. Expiring a node helps only if another one can replay its journal, so
// that is advised only for a single node: the silence of the rest proves little, since they may not probe that disk.
func (c *Cluster) storage(now time.Time) []finding {
	records := ofKind(c.Waits(), KindNodeStorage)
	if len(records) == 0 {
		return nil
	}
	var f finding
	for _, w := range records {
		f.addRecord(w, now)
		f.machines = append(f.machines, w.GetNode())
	}
	slices.Sort(f.machines)
	f.machines = slices.Compact(f.machines)
	if len(f.machines) == 1 {
		f.kind, f.node = KindNodeStorage, f.machines[0]
		return []finding{f}
	}
	which := "several nodes"
	if slices.ContainsFunc(c.Best.GetKernelLockspaces(), func(space *gulmv1.LockspaceInfo) bool { return isReportedByAll(space, records) }) {
		which = "all nodes that use it"
	}
	f.kind, f.values = KindStorageOutage, []string{"{nodes}", which + " (" + list(f.machines, "and") + ")"}
	return []finding{f}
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
