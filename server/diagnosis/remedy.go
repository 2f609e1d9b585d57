package diagnosis

import "slices"

// One fault of a machine often gives several findings. All are listed, but only the first in precedence says what to do with that
// machine: an operator must not be told to keep it off, to start it, and to wait.

// precedence orders the remedies for one machine; the lowest is shown.
type precedence uint8

const (
	independent precedence = iota // it agrees with any other remedy
	keepOff
	awaitFence
	removeCause // of a lock server's absence
	startServer
	afterwards
	onlyWait
)

var precedences = map[Kind]precedence{
	KindFenceManual: keepOff, KindFenceFailed: keepOff, KindFenceNeedsServer: keepOff, KindOperator: keepOff, KindAheadOfLog: keepOff,

	KindServerOff: removeCause, KindRefused: removeCause, KindEmptyDirectory: removeCause, KindServerMoved: removeCause,

	KindServerDown: startServer, KindServerStopped: startServer,

	KindAbsent: afterwards, KindLoginLost: afterwards, KindCatchingUp: afterwards,
}

func (f *finding) precedence() precedence {
	switch {
	case f.fenceIsDue:
		return awaitFence
	case f.rule().remedy == "wait":
		return onlyWait
	case f.endsAtStart:
		return afterwards
	}
	return precedences[f.kind]
}

// machinesOf returns the machines that the remedy of a finding is about.
func (c *Cluster) machinesOf(f *finding) (names []string) {
	switch {
	case f.node != "":
		return []string{f.node}
	case f.server != "":
		return []string{f.server}
	case f.kind == KindServerChange: // its records name no server
		for _, a := range c.Missing() {
			names = append(names, a.Name)
		}
		return names
	}
	return slices.Clone(f.machines)
}

// chooseRemedies leaves each machine one remedy.
func (c *Cluster) chooseRemedies(all []finding) {
	var ranked []*finding
	first := map[string]precedence{}
	for i := range all {
		f := &all[i]
		if f.kind == KindDoubt {
			f.values = []string{"{remedy}", c.logLossRemedy(all)}
		}
		f.yields = f.kind == KindEmptyDirectory && c.isAdmitting(f.server)
		// A server that answers needs no start, and the wait ends by itself. A silent one may run, too.
		if f.kind == KindElectionDelayed {
			silent := c.silentServers()
			f.values, f.yields = []string{"{start}", list(silent, "and")}, len(silent) == 0
		}
		own := f.precedence()
		if own == independent || f.yields {
			continue
		}
		ranked = append(ranked, f)
		for _, name := range c.machinesOf(f) {
			if other, found := first[name]; !found || own < other {
				first[name] = own
			}
		}
	}
	for _, f := range ranked {
		names := c.machinesOf(f)
		left := slices.DeleteFunc(names, func(name string) bool { return first[name] < f.precedence() })
		if len(left) < len(names) {
			f.yields = len(left) == 0
			f.values = append([]string{"{them}", list(left, "and"), "{start}", list(left, "and")}, f.values...)
		}
	}
}

// logLossRemedy returns the remedy for possible log loss, which is about all machines.
func (c *Cluster) logLossRemedy(all []finding) string {
	switch {
	case slices.ContainsFunc(all, func(f finding) bool { return f.precedence() == keepOff }):
		return "resolve the other problems"
	case c.lacksMajority():
		return "start the missing lock servers"
	case c.leasesOnly():
		return "wait until grants resume"
	case c.awaitsOnlyFences():
		return "wait for the fences"
	case len(c.silentServers()) > 0:
		return "start the missing servers and nodes"
	case len(c.Missing()) > 0:
		return "check the network between the lock servers, and start any missing nodes"
	}
	return "start the missing nodes"
}

// awaitsOnlyFences reports whether nodes are unaccounted for, and agents are about to fence all of them.
func (c *Cluster) awaitsOnlyFences() (only bool) {
	for _, n := range c.Serving.GetNodes() {
		if n.GetUnaccounted() && (!c.isFailed(n.GetName()) || n.GetNoAgents()) {
			return false
		}
		only = only || n.GetUnaccounted()
	}
	return only && !c.Serving.GetBreaker().GetPaused() && len(ofKind(c.Waits(), KindNotReturned)) == 0
}

// silentServers returns the lock servers that gave no status.
func (c *Cluster) silentServers() (names []string) {
	for _, a := range c.Answers {
		if a.Status == nil {
			names = append(names, a.Name)
		}
	}
	return names
}

// lacksMajority reports whether a master waits for most of the configured servers. After a recovery it has the only vote at first.
func (c *Cluster) lacksMajority() bool {
	return c.Serving.GetInDoubt() && 2*len(c.Missing()) >= len(c.Answers)
}
