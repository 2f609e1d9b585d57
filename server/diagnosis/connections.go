package diagnosis

import (
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// failedConnections names the nodes that cannot connect to lock servers which take part. Nodes that miss the same servers share
// a finding: one firewall rule can affect all of them.
func (c *Cluster) failedConnections(now time.Time) (all []finding) {
	missing, places := c.Missing(), map[string]int{}
	isOfMissing := func(x *gulmv1.FailedConnection) bool {
		return slices.ContainsFunc(missing, func(a *Answer) bool { return a.Name == x.GetServer() })
	}
	for _, n := range c.Serving.GetNodes() {
		failed := slices.DeleteFunc(slices.Clone(n.GetFailedConnections()), isOfMissing)
		if len(failed) == 0 {
			continue
		}
		targets := list(serversOf(failed), "and")
		if _, found := places[targets]; !found {
			places[targets] = len(all)
			details := []string{"The error of " + n.GetName() + " for " + failed[0].GetServer() + " is: " + failed[0].GetError()}
			all = append(all, finding{kind: KindCannotConnect, values: []string{"{servers}", targets}, details: details})
		}
		f := &all[places[targets]]
		f.machines = append(f.machines, n.GetName())
		f.age = max(f.age, time.Duration(failed[0].GetFailingMs())*time.Millisecond)
	}
	for i := range all {
		f := &all[i]
		f.sinceMs, f.values = now.Add(-f.age).UnixMilli(), append(f.values, "{nodes}", list(f.machines, "and"))
		if len(f.machines) == 1 {
			f.node = f.machines[0]
		}
	}
	return all
}

func serversOf(failed []*gulmv1.FailedConnection) (names []string) {
	for _, x := range failed {
		names = append(names, x.GetServer())
	}
	return names
}

// untestedNodes returns the nodes of which nobody knows whether they can open connections, since one of their processes does not test that.
func (c *Cluster) untestedNodes() (names []string) {
	for _, n := range c.Serving.GetNodes() {
		if n.GetConnectionsUntested() {
			names = append(names, n.GetName())
		}
	}
	return names
}
