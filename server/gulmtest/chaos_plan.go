package gulmtest

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// step is one planned fault.
type step struct {
	fault
	// choices is the seed of all that the fault leaves to chance: the roles of its targets, times and variants.
	choices uint64
	// pause follows the fault, and with heals the end of all cuts.
	pause time.Duration
	heals bool
}

const (
	// stepTime is about how long a fault and its pause take.
	stepTime = 6 * time.Second
	// patience is how long an impossible fault waits before earlier faults are repaired for it.
	patience = 2 * time.Second
)

// kinds returns the kinds of fault that the options and the size of the cluster allow.
func (x *Chaos) kinds() []fault {
	kinds := faults
	if x.Cluster.opt.Servers >= fewestServers {
		kinds = slices.Concat(kinds, standbyFaults)
	}
	if x.BadDisks {
		kinds = slices.Concat(kinds, x.diskFaults())
	}
	if x.Workload.KernelPace > 0 {
		kinds = slices.Concat(kinds, resumeFaults)
	}
	if x.Upgrade {
		kinds = slices.Concat(kinds, upgradeFaults)
	}
	if x.Reconfigure {
		kinds = slices.Concat(kinds, x.changes())
	}
	return kinds
}

// plan deals faults for about d from a deck in which each kind has as many cards as its weight. It does not look at the
// running cluster.
func (x *Chaos) plan(d time.Duration) []step {
	var deck []fault
	for _, f := range x.kinds() {
		deck = append(deck, slices.Repeat([]fault{f}, f.weight)...)
	}
	rnd := x.Seed.Rand("chaos")
	var plan []step
	for _, f := range Deal(rnd, deck, int((d+stepTime-1)/stepTime)) {
		plan = append(plan, drawStep(rnd, f))
	}
	return plan
}

func drawStep(rnd *rand.Rand, f fault) step {
	return step{f, rnd.Uint64(), 500*time.Millisecond + drawTime(rnd, 6000), rnd.IntN(3) == 0}
}

// begin makes a step the present one. Its log line has nothing that can differ between two runs of a seed.
func (x *Chaos) begin(s step) {
	x.choices = s.choices
	x.Cluster.opt.Log.Info("fault", "what", s.what, "choices", s.choices, "pause", s.pause, "heals", s.heals)
}

// inject causes a planned fault. It tries among the earlier faults first, and then repairs those until it succeeds.
func (x *Chaos) inject(s step) {
	x.begin(s)
	sometimes := &x.Seed.Campaign.Sometimes
	for began := time.Now(); !x.Cluster.t.Failed(); time.Sleep(time.Second) {
		if x.attempt(s.fault) {
			return
		}
		waited := time.Since(began)
		if waited >= mendLimit || waited >= bootLimit && x.disks.lasting() {
			break
		}
		x.restartServer()
		if waited >= patience {
			x.repair()
		}
	}
	sometimes.Hit("fault skipped")
	x.Cluster.opt.Log.Info("skipped", "what", s.what)
	if !x.disks.lasting() { // a cluster with such a disk has to do without an operator
		x.Seed.Campaign.Expect(s.what)
	}
}

// attempt causes and counts a fault if it is possible now.
func (x *Chaos) attempt(f fault) bool {
	replaying := x.Cluster.Disk.Replaying()
	if !f.do(x) {
		return false
	}
	x.Seed.Campaign.Sometimes.Hit(f.what)
	if replaying {
		x.Seed.Campaign.Sometimes.Hit(f.what + " during a replay")
	}
	return true
}

// roll returns the present fault's choice of that name, below n. Unlike the next number of a generator, it does not
// depend on which other choices the state of the cluster has called for.
func (x *Chaos) roll(name string, n int) int { return (&Seed{N: x.choices}).Rand(name).IntN(n) }

// rollTime is roll for a time below so many milliseconds.
func (x *Chaos) rollTime(name string, limit int) time.Duration {
	return time.Duration(x.roll(name, limit)) * time.Millisecond
}

// shuffled is roll for an order.
func (x *Chaos) shuffled(name string, hosts []string) []string {
	return Deal((&Seed{N: x.choices}).Rand(name), hosts, len(hosts))
}

// byRole returns the servers with the master first. Faults choose by position, since a seed does not fix who is elected.
func (x *Chaos) byRole() []string {
	names := slices.Clone(x.servers())
	if i := slices.Index(names, x.Cluster.Master()); i > 0 {
		return slices.Concat(names[i:i+1], names[:i], names[i+1:])
	}
	return names
}

// target logs which host has a role at present.
func (x *Chaos) target(role, host string) string {
	x.Cluster.opt.Log.Info("target", "role", role, "is", cmp.Or(host, "none"))
	return host
}

func (x *Chaos) serverAt(position int) string {
	role := "master"
	if position > 0 {
		role = fmt.Sprint("standby ", position)
	}
	return x.target(role, x.byRole()[position])
}

func (x *Chaos) anyServer() string { return x.serverAt(x.roll("server", len(x.servers()))) }

func (x *Chaos) anyStandby() string { return x.serverAt(1 + x.roll("standby", len(x.servers())-1)) }

func (x *Chaos) anyNode() string {
	names := x.Cluster.NodeNames()
	return x.target("node", names[x.roll("node", len(names))])
}

// anyLink returns a server and another host, in either order. Nodes send nothing to each other.
func (x *Chaos) anyLink() (from, to string) {
	from = x.anyServer()
	if others := without(x.byRole(), from); len(others) > 0 && x.roll("between servers", 3) == 0 {
		to = x.target("peer", others[x.roll("peer", len(others))])
	} else {
		to = x.anyNode()
	}
	if x.roll("direction", 2) == 0 {
		return to, from
	}
	return from, to
}

func without(names []string, name string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(other string) bool { return other == name })
}
