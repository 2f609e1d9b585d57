package diagnosis

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// UnreachedMaster returns the master that a standby follows if it gave no answer itself, else "". That proves
// neither an outage nor service: the master may have failed a moment ago, or may be unable to commit.
func (c *Cluster) UnreachedMaster() string {
	unreached := func(a Answer) bool {
		return a.Name == c.Best.GetMaster() && a.Status == nil && !errors.Is(a.Err, syscall.ECONNREFUSED)
	}
	if c.Best.GetQuorate() && slices.ContainsFunc(c.Answers, unreached) {
		return c.Best.GetMaster()
	}
	return ""
}

// noMaster says why no master serves.
func (c *Cluster) noMaster() finding {
	if master := c.UnreachedMaster(); master != "" {
		return finding{kind: KindMasterUnreached, server: master, details: []string{"Standby " + c.Best.GetServer() + " is in contact with it"}}
	}
	var silent, unreached, off, empty, full []string
	network := "" // a machine without an answer may still run its lock server
	for _, a := range c.Answers {
		switch {
		case a.Status == nil:
			silent = append(silent, a.Name)
			if c.offRecord(&a) != nil {
				off = append(off, a.Name)
			}
			if !errors.Is(a.Err, syscall.ECONNREFUSED) {
				network, unreached = ", or repair the network", append(unreached, a.Name)
			}
		case len(ofKind(a.Status.GetWaits(), KindEmptyDirectory)) > 0:
			empty = append(empty, a.Name)
		case c.HasFullDisk(a.Name):
			full = append(full, a.Name)
		}
	}

	answering, quorum := len(c.Answers)-len(silent), c.Quorum()
	remedy := "mount the right disk, or replace the lost one"
	lost := len(empty) == answering && slices.ContainsFunc(c.Answers, func(a Answer) bool { return a.Status.GetDataLost() })
	if lost {
		remedy = "mount the right disks, or restore a backup with gulm_tool recover --from-file FILE"
	}
	switch moved := c.movedServers(); {
	case answering == 0:
		return finding{kind: KindNoAnswer, values: []string{"{start}", some(silent, len(silent)/2+1) + network}}
	case answering < quorum && answering+len(moved) >= quorum:
		return c.movedQuorum(moved)
	case answering < quorum && !lost:
		f := finding{
			kind: KindNoQuorum, values: []string{"{start}", some(silent, quorum-answering) + network},
			details: []string{fmt.Sprintf("Quorum needs %d of %d lock servers; %s", quorum, len(c.Answers), Count(answering, "answers", "answer"))},
		}
		if len(unreached)-len(off) >= quorum {
			f.details = append(f.details, "If "+some(unreached, quorum)+" run and reach each other, they may still serve the nodes on their side")
		}
		for _, n := range moved {
			f.details = append(f.details, describeMove(n))
		}
		if len(off) > 0 {
			f.details = append(f.details, "A fence has switched off "+list(off, "and")+": without a master, switch "+itOrThem(off)+" on manually")
		}
		return f
	case lost, answering-len(empty) < quorum && (len(empty) < answering || len(c.Refusals()) == 0):
		f := finding{kind: KindNoCluster, values: []string{"{servers}", list(empty, "and")}}
		records := ofKind(c.Waits(), KindEmptyDirectory)
		f.details = distinct(records)
		hasOtherCause := func(w *gulmv1.Wait) bool { return w.GetStep() != StepAnswer }
		if !lost && len(empty) == answering && !slices.ContainsFunc(records, hasOtherCause) {
			remedy = "start the other lock servers, or correct their addresses, so that the cluster bootstraps"
			f.details = append(f.details, "To correct an address, edit nodes.ccs in the operator's directory, run gulm_tool cert bundle, and join each machine again")
		} else if !lost && len(empty) == len(c.Answers) {
			remedy = "correct the cause that the servers name, so that the cluster bootstraps"
		}
		f.values = append(f.values, "{remedy}", remedy)
		return f
	case len(full) > 0 && answering-len(empty)-len(full) < quorum:
		return c.fullDisks()
	case len(c.Refusals()) > 0:
		return finding{kind: KindRefusedQuorum, details: c.reasons(false)}
	}
	return finding{kind: KindElection, age: c.electionAge()}
}

// electionAge returns for how long there has been no master. Best may have just restarted, so the time also counts for which so many
// servers have been waiting that the others are no quorum.
func (c *Cluster) electionAge() time.Duration {
	waited := func(s *gulmv1.StatusReply) (age time.Duration) {
		for _, w := range ofKind(s.GetWaits(), KindQuorum, KindTakeover) {
			age = max(age, ageOf(w))
		}
		return age
	}
	var ages []time.Duration
	longest := waited(c.Best)
	for _, a := range c.Answers {
		age := waited(a.Status)
		ages = append(ages, age)
		if len(ofKind(a.Status.GetWaits(), KindTakeover)) > 0 { // its standbys wait for nothing
			longest = max(longest, age)
		}
	}
	slices.Sort(ages)
	return max(longest, ages[len(ages)/2])
}

// missingServers names the lock servers that take no part although a master serves.
func (c *Cluster) missingServers() []finding {
	missing := c.Missing()
	var off []finding
	var down, hung, stopped, others []string
	var age time.Duration
	for _, a := range missing {
		switch known := c.Reported(a.Name); {
		case c.HasFullDisk(a.Name): // its record says so
		case c.offRecord(a) != nil:
			off = append(off, c.serverOff(c.offRecord(a)))
		case a.Status != nil:
			others = append(others, a.Name)
			for _, w := range ofKind(a.Status.GetWaits(), KindQuorum) {
				age = max(age, ageOf(w))
			}
		case known.GetLoggedOut():
			stopped = append(stopped, a.Name)
		default:
			down = append(down, a.Name)
			if c.hasOutlivedServer(a.Name) && !errors.Is(a.Err, syscall.ECONNREFUSED) {
				hung = append(hung, a.Name)
			}
		}
	}

	f, named := finding{kind: KindServerNotReady, age: age, machines: others}, others
	switch {
	case len(down) > 0:
		f.kind, named, f.machines = KindServerDown, down, slices.Concat(down, stopped)
	case len(stopped) > 0:
		f.kind, named, f.machines = KindServerStopped, stopped, stopped
	case len(others) == 0:
		return off
	}
	f.values = []string{"{servers}", servers(named), "{them}", itOrThem(named), "{start}", list(f.machines, "and")}

	f.details = c.redundancy()
	if f.kind != KindServerNotReady && len(others) > 0 {
		f.details = append(f.details, servers(others)+" running, but not taking part")
	}
	for _, name := range slices.Concat(down, stopped) {
		if c.hasStep(StepAdd, name) { // old servers that a recovery has left out could form a second cluster
			f.details = append(f.details, "Start "+name+" only with an empty data directory",
				fmt.Sprintf(`If it is new, run "ssh root@%s gulm_tool join - <%[1]s.bundle" in the operator's directory instead`, name))
		}
		if c.wasFenced(name) {
			f.details = append(f.details, "After its fence, "+name+" may still be booting")
		}
	}
	verb := "start"
	if len(hung) > 0 { // to start a unit that runs does nothing
		verb = "restart"
		f.details = append(f.details, "Heartbeats still come from "+list(hung, "and")+", so the process hangs or its ports are blocked")
	}
	f.values = append(f.values, "{verb}", verb)
	if refusals := c.reasons(true); len(refusals) > 0 {
		return append(off, f, finding{kind: KindRefused, details: refusals, machines: others})
	}
	return append(off, f)
}

// serverRuns reports whether a machine has a lock server that answers, if only to the master.
func (c *Cluster) serverRuns(name string) bool {
	answers := slices.ContainsFunc(c.Answers, func(a Answer) bool { return a.Name == name && a.Status != nil })
	return answers || c.Serving != nil && c.Reported(name).GetReachable()
}

// hasOutlivedServer reports whether the node on a lock server's machine was heard well after that server, at the configured address.
func (c *Cluster) hasOutlivedServer(name string) bool {
	silence := c.Reported(name).GetLastContactMs()
	beats := func(s *gulmv1.Session) bool {
		return !s.GetServer() && s.GetAttached() && s.GetLastBeatMs() >= 0 && (silence < 0 || s.GetLastBeatMs() < silence/2)
	}
	return slices.ContainsFunc(c.Serving.GetNodes(), func(n *gulmv1.Node) bool {
		return n.GetName() == name && !c.hasMoved(n) && slices.ContainsFunc(n.GetSessions(), beats)
	})
}

// redundancy says how many lock servers take part, and how many more may fail.
func (c *Cluster) redundancy() []string {
	spare := "One more failure loses quorum"
	if len(c.Answers)-len(c.Missing()) > c.Quorum() {
		spare = "After one more failure, quorum would depend on a slow or unreachable server"
	}
	if n := c.Spare(); n > 0 {
		spare = "Quorum survives " + Count(n, "more failure", "more failures")
	}
	if len(c.Answers)-len(c.Missing()) < c.Quorum() { // the master has not noticed yet
		spare = fmt.Sprintf("Quorum needs %d", c.Quorum())
	}
	if c.lacksMajority() {
		spare = fmt.Sprintf("A majority is %d", len(c.Answers)/2+1)
	}
	return []string{fmt.Sprintf("%d of %d lock servers are available", len(c.Answers)-len(c.Missing()), len(c.Answers)), spare}
}

// offRecord returns the record that says that a fence has switched off the machine of a lock server, nil if there
// is none or the server has answered.
func (c *Cluster) offRecord(a *Answer) *gulmv1.Wait {
	for _, w := range ofKind(c.Best.GetWaits(), KindPowerOn, KindPowerOnFailed, KindMachineOff) {
		if w.GetNode() == a.Name && a.Status == nil {
			return w
		}
	}
	return nil
}

// serverOff is the finding for such a record.
func (c *Cluster) serverOff(w *gulmv1.Wait) finding {
	remedy := "switch it on"
	if Kind(w.GetKind()) == KindPowerOn {
		remedy = "wait until the master has switched it on"
	}
	return finding{
		kind: KindServerOff, node: w.GetNode(), age: ageOf(w), values: []string{"{remedy}", remedy}, details: append(c.redundancy(), w.GetText()),
	}
}

// unknownServers names the lock servers that the master hears, but that gave no answer.
func (c *Cluster) unknownServers() (all []finding) {
	for i := range c.Answers {
		if a := &c.Answers[i]; c.Serving != nil && a.Status == nil && c.takesPart(a) {
			all = append(all, finding{kind: KindServerUnknown, server: a.Name})
		}
	}
	return all
}

// Values of gulmv1.Wait.Step.
const (
	StepAdd         = "add"
	StepReplaceDisk = "replace_disk"
	StepAnswer      = "answer"
	StepCatchUp     = "catch_up"
	StepRemove      = "remove"
	StepMove        = "move"
)

// hasStep reports whether the master's change of the lock servers has this step.
func (c *Cluster) hasStep(step, server string) bool {
	return slices.ContainsFunc(ofKind(c.Serving.GetWaits(), KindServerChange), func(w *gulmv1.Wait) bool {
		return w.GetStep() == step && w.GetStepServer() == server
	})
}

// isAdmitting reports whether the master is taking in a server with an empty data directory.
func (c *Cluster) isAdmitting(name string) bool {
	// The server still reports its empty directory until the first entries have arrived.
	return c.hasStep(StepAdd, name) || c.hasStep(StepReplaceDisk, name) || c.hasStep(StepCatchUp, name) && len(c.Refusals()) == 0
}
