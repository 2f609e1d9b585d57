package diagnosis

import "cmp"

// wording replaces those texts of a rule that it sets.
type wording struct{ what, remedy, effect string }

const (
	leasesRunOut = "Jobs are killed if this lasts for most of their lease."
	leasesGoOn   = "That protects no job in a leases-only cluster: leases still expire."
	noWatchdog   = "A leases-only cluster does not rely on it."
	locksGoOn    = "Locks are not affected."
)

// leaseWordings has a row for each kind that can arise in a leases-only cluster, and whose rule assumes fencing.
var leaseWordings = map[Kind]wording{
	KindNoQuorum:          {effect: leasesRunOut},
	KindElection:          {effect: leasesRunOut},
	KindPaused:            {effect: leasesGoOn},
	KindPausedForWork:     {effect: leasesGoOn},
	KindNameConflict:      {remedy: "wait until the leases of the earlier boot expire, or rename one if both run"},
	KindProbe:             {remedy: "repair that before the node is expired"},
	KindWatchdogWithdrawn: {what: "{node} has not resumed its watchdog", effect: noWatchdog},
	KindNodeWatchdog:      {what: "The watchdog of {node} is not armed", effect: noWatchdog},
	KindLogDropped:        {effect: locksGoOn},
	KindNodeLog:           {effect: locksGoOn},
}

func (c *Cluster) leasesOnly() bool { return c.Best.GetClusterLeaseMs() > 0 }

// ruleOf returns the rule of a finding in the words for this cluster.
func (c *Cluster) ruleOf(f *finding) rule {
	r := f.rule()
	if c.leasesOnly() {
		w := leaseWordings[f.kind]
		r.what, r.remedy, r.effect = cmp.Or(w.what, r.what), cmp.Or(w.remedy, r.remedy), cmp.Or(w.effect, r.effect)
	}
	return r
}
