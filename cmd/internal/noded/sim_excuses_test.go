package noded

import (
	"maps"
	"slices"
	"sync"
	"time"

	"lock_gulmd/server/gulmtest"
)

// An excuse lets one machine fail one kind of check, for one cause. A step opens it with room.excuse, and it ends when the cluster
// is well again. A cause that a check can see for itself goes through room.tolerates instead. The search counts each use.

// outcome is what an excuse lets pass.
type outcome string

const (
	// secondWriter covers each violation on a shared disk in which the machine has a part.
	secondWriter outcome = "second writer"
	wrongResult  outcome = "wrong result"
	// needlessFence covers the expiry, fence or reset of one boot, and the end of its minimum holds.
	needlessFence outcome = "needless fence"
	standstill    outcome = "outage"
	falseReport   outcome = "false status"
	// lateReset covers a watchdog that is fed during a silence.
	lateReset outcome = "late reset"
)

// excuses has every cause. The manual must state each one that allows a second writer or a wrong result.
var excuses = map[string]struct {
	allows outcome
	reason string
}{
	"unknown node is not heard": {secondWriter, "safety.md: the servers cannot wait for a node that lost entries or a backup lack"},

	"hold lost":               {wrongResult, "safety.md: a hold that began in lost entries ends"},
	"hold rejected at a stop": {wrongResult, "nodes.md: the servers take no hold over beyond a limit, and the logout prevents a fence"},
	"hold ended by end-hold":  {wrongResult, "the operator has asked for it"},
	"hold outlasts its lease": {wrongResult, "nodes.md: a hold ends with the lease of a silent node"},
	"longer expiry time lost": {wrongResult, "safety.md: the node can be expired before it tells its applications"},
	"return of a node lost":   {wrongResult, "safety.md: the surviving log has the node as expired, but nothing is granted until it is accounted for"},
	"login lost":              {wrongResult, "safety.md: the servers give the incarnation out again, and have no event of its end"},

	"isolated":                  {needlessFence, "S6: it reaches none of a working majority of the lock servers"},
	"servers split":             {needlessFence, "S6: a network fault leaves no working majority of the lock servers"},
	"expired by the operator":   {needlessFence, "S6"},
	"direct login failed":       {needlessFence, "S6: a hung holder"},
	"mount crashed":             {needlessFence, "S6: work that needs a fence"},
	"slot unknown":              {needlessFence, "kernel.md: a failure during journal assignment"},
	"no path between kernels":   {needlessFence, "S6: the master fences one end of a path that the DLM needs"},
	"file damaged":              {needlessFence, "nodes.md: the node daemon cannot tell what its predecessor has left"},
	"run directory unreadable":  {needlessFence, "S6: the node daemon can then neither take over nor report its log position"},
	"has seen lost entries":     {needlessFence, "S6: possible log loss"},
	"older than the recovery":   {needlessFence, "S1: a rebuilt cluster fences each boot that has not logged in to it"},
	"new boot not heard yet":    {needlessFence, "until its login, the servers cannot tell it from the boot that has failed"},
	"reboot is no proof":        {needlessFence, "nodes.md: the fence of the earlier boot hits the new one"},
	"failover before a reboot":  {needlessFence, "S6: after log loss, a new master can fence a machine whose reboot does not count yet"},
	"start of a fence lost":     {needlessFence, "safety.md: a device that acts late can hit a node that has rejoined"},
	"off during a doubt":        {needlessFence, "S6: a machine that is off cannot report its log position"},
	"watchdog without a master": {needlessFence, "safety.md: a loss of quorum resets nodes with a watchdog"},

	"successor lacks a vote":   {standstill, "limitations.md: no standby can forward to a blocked master, and an election would mean possible log loss"},
	"master keeps crashing":    {standstill, "limitations.md: it is elected again while a network fault keeps a rebooted server from catching up"},
	"full disk wins elections": {standstill, "a server forgets at each reboot that it cannot write its log"},
	"node cannot connect":      {standstill, "limitations.md: its heartbeats get through, so its applications keep locks that they cannot release"},
	"node has no socket":       {standstill, "nodes.md: its applications cannot reach the node daemon to release their locks"},
	"outlet never seen on":     {standstill, "fence-agents.md: the machine went off before the first answer of its outlet, which may be another machine's"},
	"outlet has lied":          {standstill, "fencing.md: it has reported off for the living node, which went off before the outlet reported on again"},
	"reset proves nothing":     {standstill, "nodes.md: quorum needs the machine, and its reboot is no proof, so the operator acknowledges the reset"},

	"watchdog suspended": {lateReset, "nodes.md: a node keeps feeding it until it hears that the pause of fencing is over"},

	"report lost":               {falseReport, "the report of a kill may be among the lost entries"},
	"unknown node is not shown": {falseReport, "safety.md: the servers know nothing of a node that lost entries or a backup lack"},
}

type openExcuse struct{ machine, cause string }

// excuseBook has the excuses of a room. Its mutex is taken last.
type excuseBook struct {
	mu   sync.Mutex
	open map[openExcuse]opening
	// used has those that are counted already.
	used map[openExcuse]bool
	// judged counts the violations of each disk that checkDisks has seen.
	judged [3]int
}

type opening struct {
	// boot is nil for a dedicated lock server.
	boot *machine
	at   time.Time
}

func newExcuseBook() excuseBook {
	return excuseBook{open: map[openExcuse]opening{}, used: map[openExcuse]bool{}}
}

// excuse opens or renews an excuse for a machine.
func (w *room) excuse(name, cause string) {
	if _, known := excuses[cause]; !known {
		w.t.Errorf("the table has no excuse %q", cause)
	}
	boot, b := w.machine(name), &w.excused
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open[openExcuse{name, cause}] = opening{boot, time.Now()}
}

// dropExcuse ends an excuse early.
func (w *room) dropExcuse(name, cause string) {
	w.excused.mu.Lock()
	defer w.excused.mu.Unlock()
	delete(w.excused.open, openExcuse{name, cause})
}

// causesOf returns the open excuses of a machine that allow an outcome.
func (w *room) causesOf(name string, what outcome) (causes []string) {
	boot, b := w.machine(name), &w.excused
	b.mu.Lock()
	defer b.mu.Unlock()
	for e, o := range b.open {
		if e.machine == name && excuses[e.cause].allows == what && (what != needlessFence || o.boot == boot) {
			causes = append(causes, e.cause)
		}
	}
	slices.Sort(causes)
	return causes
}

// isExcused is called when a check has failed, and reports whether an open excuse allows that.
func (w *room) isExcused(name string, what outcome) bool {
	causes := w.causesOf(name, what)
	return len(causes) > 0 && w.tolerates(name, causes[0], true)
}

// tolerates is called when a check has failed. It returns applies, and then counts the excuse, once for each machine and schedule.
func (w *room) tolerates(name, cause string, applies bool) bool {
	row, known := excuses[cause]
	if !known {
		w.t.Errorf("the table has no excuse %q", cause)
	}
	if !applies {
		return false
	}
	b, e := &w.excused, openExcuse{name, cause}
	isNew := locked(&b.mu, func() bool {
		defer func() { b.used[e] = true }()
		return !b.used[e]
	})
	if isNew {
		w.log.Info("excused", "machine", name, "cause", cause)
		w.hit(excuseEvent(row.allows, cause))
	}
	return true
}

// excuseEvent is the name under which deploy/ci/search finds the count of an excuse.
func excuseEvent(allows outcome, cause string) string {
	return "excused " + string(allows) + ": " + cause
}

// endExcuses is called when the cluster has been well since a time. A machine with a defect keeps its excuses.
func (w *room) endExcuses(since time.Time) {
	defective := slices.DeleteFunc(slices.Clone(w.all), func(name string) bool { return !w.defects.has(name) })
	w.power.endLoss(since)
	b := &w.excused
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.open, func(e openExcuse, o opening) bool {
		return !o.at.After(since) && !slices.Contains(defective, e.machine)
	})
}

// checkDisks fails the test for each new violation on a shared disk that has no excuse.
func (w *room) checkDisks() {
	b := &w.excused
	for i, disk := range []*gulmtest.Disk{w.apps.disk, w.apps.fs, w.cluster.Disk} {
		for _, v := range locked(&b.mu, func() []gulmtest.Violation {
			all := disk.Violations()
			defer func() { b.judged[i] = len(all) }()
			return all[b.judged[i]:]
		}) {
			if !w.isExcused(v.Who.Node, secondWriter) && !w.isExcused(v.Other.Node, secondWriter) {
				w.operator.gaveUp.Store(true)
				w.t.Errorf("%v", v)
			}
		}
	}
}
