package noded

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/servertest"
)

// These checks hold the master to the times of the manual: it must neither act early, nor leave its work undone.

// vigil notices what lasts too long. Only one goroutine uses it.
type vigil struct {
	// earlier and now have the beginning of what was noted in the last round and in this one.
	earlier, now map[string]time.Time
}

func (v *vigil) nextRound() { v.earlier, v.now = v.now, map[string]time.Time{} }

// outlasts notes that something is the case, and reports whether it has been in each round for longer than limit.
func (v *vigil) outlasts(limit time.Duration, what string) bool {
	began, known := v.earlier[what]
	if !known {
		began = time.Now()
	}
	v.now[what] = began
	return time.Since(began) > limit
}

// bounds is what checkBounds knows. Unless a field says otherwise, only keepPowered uses it.
type bounds struct {
	vigil
	// judged is the stamp of the newest event that is checked.
	judged int64
	// held has the nodes that may not log in because of a late fence command.
	held map[string]bool
	// term is the newest one with a master, and termAt its beginning. shortTerms counts the brief ones in a row before it.
	term       uint64
	termAt     time.Time
	shortTerms int
	// outageAt is when all lock servers were last without power, in nanoseconds since 1970, and 0 before.
	outageAt atomic.Int64
	// noTimeToBoot has the nodes whose locks a request has waited for since then, or that have lost their power under a master.
	// Steps and checkPowerCut use it too.
	noTimeToBoot sync.Map
	// ranAt has the last time at which each lock server was seen running. checkPowerCut reads it too.
	ranAt sync.Map
}

// delayingDefects can slow down a master that does not have them.
var delayingDefects = slices.Concat(networkDefects, slowWrites, fullDisks, []string{"server keeps crashing", "machine keeps rebooting"})

// isPrompt reports whether nothing can be delaying the work of a master.
func (w *room) isPrompt(master string) bool {
	delays := func(d *defect) bool { return d.disturbs() && slices.Contains(delayingDefects, d.what) }
	return master != "" && !slices.ContainsFunc(w.defects.list(), delays) && locked(&w.defects.mu, func() bool { return time.Now().After(w.defects.settled) })
}

func (w *room) checkBounds() {
	w.bounds.nextRound()
	w.checkLeaders()
	name := w.cluster.Master()
	master, prompt := w.cluster.Server(name), w.isPrompt(name)
	if master == nil {
		return
	}
	heirs := slices.DeleteFunc(slices.Clone(w.servers), func(name string) bool { return w.defects.has(name) || w.cluster.Server(name) == nil })
	inStep := w.serversInStep()
	master.View(func(st *servertest.State) {
		w.checkTerms(st.Term(), prompt)
		w.checkEvents(st.Events())
		if prompt {
			w.checkServerLogins(st, inStep)
		}
		w.checkPause(st, prompt, heirs)
		for _, node := range w.waitedFor(st) {
			w.bounds.noTimeToBoot.Store(node, true)
		}
		for _, n := range st.Members().Nodes() {
			w.checkSettleTime(&n)
			w.noteSuspension(st, &n, prompt, len(heirs) == len(w.servers) && len(inStep) == len(w.servers))
			if prompt {
				w.checkDueWork(st, &n, heirs)
			}
		}
	})
}

// checkLeaders fails the test if two lock servers lead for longer than one can overlook its successor, even with a disk that hangs.
func (w *room) checkLeaders() {
	var leaders []string
	for _, name := range w.servers {
		if s := w.cluster.Server(name); s != nil {
			if w.bounds.ranAt.Store(name, time.Now()); s.Status().Leading {
				leaders = append(leaders, name)
			}
		}
	}
	limit := w.longestExpiry()
	if w.defects.haveIncluded(slowWrites...) {
		limit += hangTime
	}
	if len(leaders) > 1 && w.bounds.outlasts(limit, fmt.Sprint(leaders)) {
		w.stuck("%v have all been leading for %v", leaders, limit)
	}
}

// checkTerms fails the test if the servers keep passing the role of master around, so that none has the time to expire a node.
func (w *room) checkTerms(term uint64, prompt bool) {
	const mostShortTerms = 12 // more than the steps of a schedule cause
	b := &w.bounds
	if term == b.term {
		return
	}
	if b.shortTerms++; !prompt || time.Since(b.termAt) > deckExpiry {
		b.shortTerms = 0
	}
	if b.term, b.termAt = term, time.Now(); b.shortTerms > mostShortTerms {
		w.stuck("none of the last %d masters has stayed for %v", mostShortTerms, deckExpiry)
	}
}

// checkServerLogins fails the test if a lock server that is in step stays logged out, and so does not count for quorum.
func (w *room) checkServerLogins(st *servertest.State, inStep []string) {
	const limit = 10 * time.Second
	for _, name := range st.ServersLeft() {
		if slices.Contains(inStep, name) && st.Disks().Has(name) && w.bounds.outlasts(limit, fmt.Sprint(st.Term(), name, "left")) {
			w.stuck("for %v, %s has been in step and logged out", limit, name)
		}
	}
}

// checkEvents fails the test if a new event has come too early (S6).
func (w *room) checkEvents(events []servertest.StateEvent) {
	last := map[servertest.StateEventKind]servertest.StateEvent{}
	for _, e := range events {
		since := func(kind servertest.StateEventKind) time.Duration {
			return time.Duration(e.Stamp-last[kind].Stamp) * ms
		}
		isEarly, sinceResume := false, time.Duration(math.MaxInt64)
		if last[servertest.StateFencingPaused].By != "" { // missing nodes get time to reconnect only after the operator's pause
			sinceResume = since(servertest.StateFencingResumed)
		}
		switch {
		case e.Stamp <= w.bounds.judged:
		case e.Kind == servertest.StateNodeExpired && strings.Contains(e.Text, "has not come since"):
			isEarly = sinceResume < w.expiry()
		case e.Kind == servertest.StateNodeExpired && strings.Contains(e.Text, "has not shown its log position"): // it is warned an expiry time before
			isEarly = w.expiry() < sinceResume && sinceResume < 2*w.expiry() && since(servertest.StateFencingPaused) > sinceResume
		case e.Kind == servertest.StateNodeExpired && strings.Contains(e.Text, "was silent for"):
			isEarly = since(servertest.StateMasterElected) < w.expiry()
		case e.Kind == servertest.StateDoubtClosed && strings.Contains(e.Text, "lease has passed"):
			isEarly = since(servertest.StateMasterElected) < w.lease
		case e.Kind == servertest.StateDoubtClosed && !strings.Contains(e.Text, "no later entries"):
			isEarly = since(servertest.StateMasterElected) < w.expiry()
		case e.Kind == servertest.StateDiskReplaced && e.By == "":
			isEarly = !strings.Contains(w.settings, `replace_servers = "auto"`)
		}
		if isEarly {
			w.stuck("an event is early, %v after the election: %s", since(servertest.StateMasterElected), e.Describe())
		}
		last[e.Kind] = e
	}
	if len(events) > 0 {
		w.bounds.judged = max(w.bounds.judged, events[len(events)-1].Stamp)
	}
}

// waitedFor returns the nodes that block a request, or that are in a view with a running machine.
func (w *room) waitedFor(st *servertest.State) []string {
	runs := func(session uint64) bool {
		x, _ := st.Members().Session(session)
		m := w.machine(x.Node)
		return m != nil && m.ctx.Err() == nil
	}
	return slices.Concat(st.WaitedFor(func(uint64) bool { return true }), st.WaitedFor(runs))
}

// checkPause fails the test if an automatic pause of fencing outlasts its cause.
func (w *room) checkPause(st *servertest.State, prompt bool, soundServers []string) {
	isMissing := func(n servertest.MemberNode) bool {
		m := w.live(n.Name)
		isBack := m != nil && m.incarnation.Load() == n.Incarnation && len(w.causesOf(n.Name, needlessFence)) == 0
		isBack = isBack || !slices.Contains(w.nodeNames(), n.Name) && n.State == servertest.MemberLoggedIn && slices.Contains(soundServers, n.Name)
		_, mustReboot := st.Doubt().AheadOf(n.Name) // so it runs, but sends no heartbeats
		return (n.State == servertest.MemberLoggedIn || n.State == servertest.MemberExpired) && (!isBack || mustReboot)
	}
	isDue := prompt && len(w.defects.list()) == 0 && !slices.ContainsFunc(st.Members().Nodes(), isMissing)
	limit := 4 * w.longestExpiry()
	if strings.Contains(w.settings, "breaker_nodes") { // which also counts the machines that are back
		limit += w.cluster.Config.Lock.BreakerWindow
	}
	if b := st.Breaker(); b.Paused && b.Operator == "" && isDue && w.bounds.outlasts(limit, fmt.Sprint(st.Term(), "pause")) {
		w.stuck("the automatic pause lasts, although all nodes are back")
	}
}

// promisePeriod is the longest time after which a node repeats a withdrawal that was rejected.
const promisePeriod = 5 * time.Second

// noteSuspension marks a machine that has had time to learn of the operator's pause, and whose watchdog must then be fed.
func (w *room) noteSuspension(st *servertest.State, n *servertest.MemberNode, prompt, allInStep bool) {
	m, b := w.live(n.Name), st.Breaker()
	if m == nil || m.dog == nil {
		return
	}
	isHeard := prompt && n.State == servertest.MemberLoggedIn && n.Incarnation == m.incarnation.Load() && !w.defects.isolate(n.Name)
	if n.Pin.IsSet() && !allInStep { // unpinning needs every lock server
		m.pinnedAt.Store(time.Now().UnixNano())
	}
	isHeard = isHeard && time.Since(time.Unix(0, m.pinnedAt.Load())) > promisePeriod
	if !b.Paused || b.Operator == "" || w.operator.pauses.Load() == 0 {
		m.suspended.Store(false)
	} else if isHeard && w.bounds.outlasts(2*w.longestExpiry(), fmt.Sprint(st.Term(), n.Name, n.Incarnation, "pause")) && !m.suspended.Swap(true) {
		w.hit("watchdog suspended")
	}
}

// settleTime is the default of fence_settle_time.
const settleTime = 30 * time.Second

// checkSettleTime fails the test if a node may log in while a late command could still switch it off.
func (w *room) checkSettleTime(n *servertest.MemberNode) {
	b := &w.bounds
	isEarly := time.Since(time.UnixMilli(n.Fence.Settled)) < settleTime-time.Second
	if b.held[n.Name] && !n.Ledger.Held && n.Fence.Late && n.Fence.AcknowledgedBy == "" && isEarly && w.power.isHonest() {
		w.stuck("%s may log in %v after a fence with a late command", n.Name, time.Since(time.UnixMilli(n.Fence.Settled)))
	}
	b.held[n.Name] = n.Ledger.Held
}

// checkDueWork fails the test if a prompt master leaves something undone for a node. heirs are the sound lock servers.
func (w *room) checkDueWork(st *servertest.State, n *servertest.MemberNode, heirs []string) {
	mustEnd := func(limit time.Duration, what string, isDue bool) {
		if isDue && w.bounds.outlasts(limit, fmt.Sprint(st.Term(), n.Name, n.Incarnation, what)) {
			w.stuck("for %v, %s %s", limit, n.Name, what)
		}
	}
	isServer, expired := slices.Contains(w.servers, n.Name), n.State == servertest.MemberExpired
	m := w.machine(n.Name)
	isOff := m != nil && m.ctx.Err() != nil && !isServer && !st.Doubt().Open()
	mayFence := !st.Breaker().Paused && !st.Doubt().Open() && st.ReturnBy() == 0
	hasSoundDevice := w.hasSwitch() && !w.defects.include(fenceDefects...)

	mustEnd(3*w.longestExpiry(), "is off and not expired", isOff && n.State == servertest.MemberLoggedIn && (mayFence || st.Unfenced(n.Name)))
	mustEnd(2*time.Second, "is off and its fence does not begin",
		isOff && expired && mayFence && st.NeedsAgents(n.Name) && n.Fence.Rounds == 0 && n.Ledger.PowerOn.Settles() <= st.Clock())
	for _, l := range st.LeasesOf(n.Name) {
		limit := timing.LeaseRelease(time.Duration(l.Time)*ms, w.longestExpiry()) + 2*time.Second
		mustEnd(limit, fmt.Sprint("keeps its lease of ", l.Time, " ms"), isOff && expired)
	}
	mustEnd(settleTime+5*time.Second, "may not log in", n.Ledger.Held && !n.Fence.Cut && hasSoundDevice)

	// Another server has a route to the switch. The first pause of a new master is short.
	isHeir := func(name string) bool {
		heir, _ := st.Members().Node(name)
		return heir.State != servertest.MemberExpired
	}
	mustEnd(15*time.Second, "is not passed on to a server that can fence it", expired && mayFence && !isServer && n.Fence.Rounds > 0 &&
		w.defects.areAmong("no fence route") && !w.defects.haveIncluded("fence device faulty", "fence acts late") && w.defects.has(st.Master()) &&
		slices.ContainsFunc(heirs, isHeir))
}

// checkPowerCut is called when the servers switch a machine off. A prompt master knows what its switch does (S3).
func (w *room) checkPowerCut(name string) {
	masterName := w.cluster.Master()
	master := w.cluster.Server(masterName)
	if master == nil || !w.isPrompt(masterName) || w.stopTime > 0 || w.defects.include("fence device faulty", "fence acts late") {
		return
	}
	isDown := func(server string) bool { // the master cannot know of a failure after its last question
		ranAt, _ := w.bounds.ranAt.Load(server)
		return server == name || w.cluster.Server(server) == nil && (ranAt == nil || time.Since(ranAt.(time.Time)) > time.Second)
	}
	costsQuorum := len(slices.DeleteFunc(slices.Clone(w.servers), isDown)) <= len(w.servers)/2
	master.View(func(st *servertest.State) {
		n, _ := st.Members().Node(name)
		if n.State != servertest.MemberExpired || !st.NeedsAgents(name) || name == masterName || costsQuorum && len(w.defects.wiped()) == 0 {
			w.stuck("%s is switched off by %s; it is %v, and quorum is lost: %v", name, masterName, n.State, costsQuorum)
		}
		if w.mayBeBooting(st, &n) {
			w.stuck("%s has had no time to boot", name)
		}
	})
}

// noteOutage is called when a step has cut the power of all lock servers.
func (w *room) noteOutage() {
	w.bounds.noTimeToBoot.Clear()
	w.bounds.outageAt.Store(time.Now().UnixNano())
}

// mayBeBooting reports whether a node has lost its power with the lock servers, and has a right to fence_start_delay.
func (w *room) mayBeBooting(st *servertest.State, n *servertest.MemberNode) bool {
	m, outageAt := w.machine(n.Name), time.Unix(0, w.bounds.outageAt.Load())
	_, hasNoTime := w.bounds.noTimeToBoot.Load(n.Name)
	if hasNoTime || slices.Contains(w.waitedFor(st), n.Name) || slices.Contains(w.servers, n.Name) || !w.power.isHonest() {
		return false
	}
	isOffSince := m != nil && m.ctx.Err() != nil && m.booted.Before(outageAt)
	if n.Incarnation > 1 && strings.HasPrefix(n.BootID, "unknown") { // it was fenced before the outage
		return false
	}
	return isOffSince && n.Fence.Operator == "" && n.Fence.Wanted > outageAt.UnixMilli() && time.Since(outageAt) < w.startDelay()
}
