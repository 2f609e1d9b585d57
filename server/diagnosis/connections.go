package diagnosis

import (
	"fmt"
	"slices"
	"strings"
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

// SilentPath is the addresses on which the node To does not answer From. For is 0 while it answers on another one.
type SilentPath struct {
	From, To  string
	Addresses []string
	For       time.Duration
}

// String describes one direction.
func (p SilentPath) String() string {
	said := fmt.Sprintf("node %s does not answer node %s on %s", p.To, p.From, strings.Join(p.Addresses, ", "))
	if p.For == 0 {
		return said + ", but on another address"
	}
	return fmt.Sprintf("%s for %v", said, p.For.Round(time.Second))
}

// And describes both directions, of which one may have no addresses.
func (p SilentPath) And(back SilentPath) string {
	switch {
	case p.Addresses == nil:
		return back.String()
	case back.Addresses == nil:
		return p.String()
	case p.For > 0 && back.For > 0:
		return fmt.Sprintf("nodes %s and %s do not reach each other on %s and %s for %v", p.From, p.To,
			strings.Join(back.Addresses, ", "), strings.Join(p.Addresses, ", "), min(p.For, back.For).Round(time.Second))
	}
	return p.String() + "; " + back.String()
}

// SilentAddress returns the record of an address on which a lock server does not answer nodes, although it does on another.
func SilentAddress(address string, nodes []string) *gulmv1.Wait {
	names := strings.Join(nodes[:min(len(nodes), maxNames)], ", ")
	if more := len(nodes) - maxNames; more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	return KindPathDown.Wait(fmt.Sprintf("network: the lock server at %s does not answer %s, but on another address", address, names), 0)
}
