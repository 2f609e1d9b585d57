package noded

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/servertest"
)

// excuseIsolated excuses the nodes that defects keep from reaching any of a working majority of the lock servers.
func (w *room) excuseIsolated() {
	if !w.harm.possible.Load() {
		return
	}
	apart := locked(&w.power.mu, func() []string { return w.power.apart })
	working := slices.DeleteFunc(without(w.servers, apart...), func(name string) bool {
		s := w.cluster.Server(name)
		if s == nil || w.defects.has(name) || s.Status().Doubtful {
			return true
		}
		isAhead := false // then its machine has to be reset, so it cannot be the master
		s.View(func(st *servertest.State) { _, isAhead = st.Doubt().AheadOf(name) })
		return isAhead
	})
	noMajority := len(working) <= len(w.servers)/2
	for _, name := range w.all {
		switch {
		case slices.Contains(apart, name), w.defects.isolate(name) && (noMajority || len(w.reachedBy(name, working)) == 0):
			w.excuse(name, "isolated")
		case noMajority && (len(apart) > 0 || slices.ContainsFunc(w.servers, w.defects.isolate)):
			w.excuse(name, "servers split")
		}
	}
}

// reachedBy returns those of the servers from which no defect of its machine keeps a node.
func (w *room) reachedBy(node string, servers []string) []string {
	for _, d := range w.defects.list() {
		if !d.isolates || !slices.Contains(d.at, node) {
			continue
		}
		switch {
		case d.only != "":
			servers = without(servers, d.only)
		case slices.Contains(servers, d.through):
			servers = []string{d.through}
		default:
			return nil
		}
	}
	return servers
}

// checkTold fails the test if an application still takes its lock for valid after the servers have expired its silent node (S5).
func (w *room) checkTold() {
	master := w.cluster.Server(w.cluster.Master())
	if master == nil {
		return
	}
	for _, u := range w.appsThat(func(u *app) bool { return u.held.Load() != nil }) {
		var n servertest.MemberNode
		master.View(func(st *servertest.State) { n, _ = st.Members().Node(u.machine.name) })
		if n.State != servertest.MemberExpired || n.Fence.Alive || n.Incarnation != u.node.Incarnation() || u.held.Load().Valid() != nil {
			continue
		}
		name, hasSeenLoss := u.machine.name, w.hasSeenLoss(u.machine)
		if !w.tolerates(name, "longer expiry time lost", hasSeenLoss && w.longestExpiry() > w.expiry()) &&
			!w.tolerates(name, "return of a node lost", hasSeenLoss && w.isInDoubt()) {
			w.stuck("the lock of %s is valid, although its node is expired", u.name)
		}
	}
}

// isInDoubt reports whether a master waits for machines after possible log loss.
func (w *room) isInDoubt() (is bool) {
	if master := w.cluster.Server(w.cluster.Master()); master != nil {
		master.View(func(st *servertest.State) { is = st.Doubt().Open() })
	}
	return is
}

// checkSnapshot fails the test unless a snapshot of the master's present state would load. It skips the log index that it has checked
// before, and returns the one that it has checked now.
func (w *room) checkSnapshot(checked uint64) uint64 {
	master := w.cluster.Server(w.cluster.Master())
	if master == nil {
		return checked
	}
	master.View(func(st *servertest.State) {
		if st.Index() == checked {
			return
		}
		checked = st.Index()
		var snapshot bytes.Buffer
		written := servertest.CodecWriteSnapshot(&snapshot, st)
		if loaded, err := servertest.CodecReadSnapshot(&snapshot); err != nil || loaded.Digest() != st.Digest() {
			w.stuck("a snapshot does not restore the state: %v", errors.Join(written, err))
		}
	})
	return checked
}

// checkLeases fails the test if the servers would end a lease of an expired machine before its daemon does. A second writer would
// show that only if the machine were also cut off at the right moment.
func (w *room) checkLeases(m *machine, leases []*gulmv1.Lease) {
	_, silence, known := daemonKernel{machine: m}.Silence(m.runDir)
	if !known {
		return
	}
	for _, l := range leases {
		if used := time.Duration(l.GetTimeMs()-l.GetLeftMs()) * ms; l.GetLeftMs() >= 0 && used > silence+ms &&
			!w.tolerates(m.name, "return of a node lost", w.hasSeenLoss(m) && w.isInDoubt()) {
			w.stuck("the servers have counted %v of a lease of %s, and its daemon %v", used, m.name, silence)
		}
	}
}

// checkNoRequests fails the test if an expired node can still be granted a lock. The node must be off, so that it cannot have returned.
func (w *room) checkNoRequests(n *gulmv1.Node, listing []*gulmv1.LocksReply) {
	if n.GetState() != gulmv1.NodeState_NODE_STATE_EXPIRED {
		return
	}
	isRequest := func(l *gulmv1.Lock) bool {
		return l.GetNode() == n.GetName() && l.GetQueue() != gulmv1.Queue_QUEUE_GRANTED
	}
	for _, part := range listing {
		for _, r := range part.GetResources() {
			if slices.ContainsFunc(r.GetLocks(), isRequest) {
				w.stuck("%s is expired, and still waits for %s/%s", n.GetName(), r.GetLockspace(), r.GetName())
			}
		}
	}
}

// checkBlame fails the test if a running machine is treated as failed without an excuse.
func (w *room) checkBlame(m *machine, what string) {
	if w.machine(m.name) != m || w.isExcused(m.name, needlessFence) {
		return
	}
	p, name := &w.power, m.name
	failoverAt := locked(&w.operator.mu, func() time.Time { return w.operator.failoverAt })
	noMasterAt, lostAt := locked(&p.mu, func() time.Time { return p.noMasterAt }), locked(&p.mu, func() time.Time { return p.lostAt })
	isNew := m.incarnation.Load() == 0
	isDelayed := w.defects.disturb() || w.defects.has(name) || min(time.Since(m.booted), time.Since(noMasterAt)) < 2*w.longestExpiry()
	mayActLate := time.Since(lostAt) < longestFenceDelay && w.defects.haveIncluded("fence acts late")
	switch {
	case w.tolerates(name, "reboot is no proof", isNew && (w.distrustsReboots || w.virtual)):
	case w.tolerates(name, "new boot not heard yet", isNew && isDelayed):
	case w.tolerates(name, "failover before a reboot", isNew && !p.isHonest() && failoverAt.After(m.booted)):
	case w.tolerates(name, "start of a fence lost", what == "switched off by the servers" && mayActLate):
	default:
		w.stuck("%s is %s at %v, although it runs and has no excuse", name, what, time.Since(p.began))
	}
}

// checkOrderly is called when the servers fence a machine. Only possible log loss is a reason to fence one that was shut down in order (S10).
func (w *room) checkOrderly(name string) {
	m := w.machine(name)
	if m == nil || !m.isOffInOrder.Load() || w.cluster.Master() == "" || w.isExcused(name, needlessFence) {
		return
	}
	if !w.tolerates(name, "off during a doubt", w.isInDoubt() || w.harm.doubtAt.Load() > m.shutDownAt.Load()) {
		w.stuck("%s is fenced after an orderly shutdown", name)
	}
}

// hadDirectLogin reports whether an application of a boot has had a session that the node daemon does not log out.
func (w *room) hadDirectLogin(m *machine) bool {
	return locked(&w.apps.mu, func() bool {
		return slices.ContainsFunc(w.apps.all, func(u *app) bool { return u.machine == m && u.direct.Load() })
	})
}

// mayBeSlow reports whether only deckLimit bounds the work of the servers.
func (w *room) mayBeSlow() bool {
	return w.watchdogs || w.stopTime > 0 || w.defects.disturb() || w.longestExpiry() > w.expiry()
}

// resetByWatchdog is legal for any machine that has been without a master, or with a slow one, except during the operator's pause.
func (w *room) resetByWatchdog(m *machine) {
	p := &w.power
	mayStarve := m.failsItself.Load() || !p.isHonest() || w.defects.haveHit(m.name, daemonDefects...) || isClosed(m.shutdown)
	if m.suspended.Load() && w.operator.pauses.Load() > 0 && !mayStarve {
		w.stuck("%s is reset during a pause of fencing", m.name)
	}
	wasLeft := locked(&p.mu, func() bool { return p.noMasterAt.After(laterOf(m.booted.Add(w.expiry()), p.wellAt)) }) || w.defects.disturb()
	if !w.tolerates(m.name, "watchdog without a master", wasLeft && w.harm.possible.Load()) {
		w.checkBlame(m, "reset by its watchdog")
	}
	w.powerOff(m.name, time.Second)
}

// expect fails the test unless a check stops complaining.
func (w *room) expect(what string, complaint func() string) {
	limit := deckLimit
	if w.lastingCallers { // no machine has failed
		limit = 40 * time.Second
	}
	for began, call := time.Now(), w.callLater(); !w.isBroken(); time.Sleep(min(time.Since(began)+100*time.Millisecond, 5*time.Second)) {
		wrong := complaint()
		if wrong == "" {
			return
		}
		if call(); time.Since(began) > limit {
			w.stuck("waited %v in vain for %s: %s", limit, what, wrong)
		}
	}
}

// mustServe reports whether the applications of a machine must make progress: it has no defect, and its addition is not lost.
func (w *room) mustServe(m *machine) bool {
	isUnknown := m.name == w.spare.Name && (!w.isLoggedIn(m.name) || m.serving() == nil)
	return !isUnknown && !w.defects.has(m.name)
}

// untoldHolder names an application on a sound machine that blocks a request, and has had no callback.
func (w *room) untoldHolder() string {
	listing, err := readAll(callMaster(w, gulmv1.AdminServiceClient.Locks, &gulmv1.LocksRequest{Contended: true}))
	if err != nil {
		return err.Error()
	}
	wanted := map[lockName]bool{}
	for _, part := range listing {
		for _, r := range part.GetResources() {
			wanted[lockName{r.GetLockspace(), string(r.GetName())}] = true
		}
	}
	for _, u := range w.appsThat(func(u *app) bool { return u.untold.Load() != nil && w.mustServe(u.machine) }) {
		if l := u.untold.Load(); l != nil && l.Valid() == nil && wanted[u.lock] {
			return fmt.Sprintf("%s holds %v", u.name, u.lock)
		}
	}
	return ""
}

// leftover names what a sound node or the master still keeps of an application.
func (w *room) leftover() (left string) {
	for _, name := range w.nodes {
		m := w.live(name)
		if m == nil || w.defects.has(name) {
			continue
		}
		run := m.serving()
		if run == nil && w.lastingCallers {
			return name + " has no node daemon"
		}
		if run != nil && len(run.programs.List()) > 0 {
			return fmt.Sprintf("the daemon of %s has %v", name, run.programs.List())
		}
	}
	master := w.cluster.Server(w.cluster.Master())
	if master == nil {
		return "there is no master"
	}
	master.View(func(st *servertest.State) {
		for _, x := range st.Members().Sessions() {
			if x.Program.Daemon != 0 && w.isLoggedIn(x.Node) && !w.defects.has(x.Node) {
				left = fmt.Sprintf("the master has session %d of %s", x.Number, x.Node)
			}
		}
	})
	return left
}

// leftFile names a file of an application in the run directory of a sound node.
func (w *room) leftFile() string {
	for _, name := range w.nodes {
		m := w.live(name)
		if m == nil || w.defects.has(name) || m.hadFileErrors.Load() {
			continue
		}
		files, _ := filepath.Glob(filepath.Join(m.runDir, "*", "*"))
		for _, path := range files {
			if filepath.Base(filepath.Dir(path)) != "positions" {
				content, _ := os.ReadFile(path) // it may be gone
				return fmt.Sprintf("%s: %.500s", path, content)
			}
		}
	}
	return ""
}

// unreportedKill names a program that the daemon of a sound machine has signalled, and of which the servers have no event.
func (w *room) unreportedKill() string {
	listing, err := readAll(callMaster(w, gulmv1.AdminServiceClient.Events, &gulmv1.EventsRequest{}))
	if err != nil {
		return err.Error()
	}
	events := fmt.Sprint(listing)
	for _, name := range w.nodes {
		m := w.live(name)
		if m == nil || w.defects.has(name) || locked(&m.mu, func() bool { return len(m.damaged) > 0 }) {
			continue
		}
		for pid, at := range locked(&m.mu, func() map[int]time.Time { return maps.Clone(m.kills) }) {
			if strings.Contains(events, fmt.Sprintf("[%d]", pid)) {
				w.hit("kill reported")
			} else if !w.tolerates(name, "report lost", w.power.wasLost(at, time.Now())) {
				return fmt.Sprintf("process %d of %s", pid-firstPID, name)
			}
		}
	}
	return ""
}

// unusedState names what the master still stores although no application runs. Defective machines and retained locks may keep some.
func (w *room) unusedState() (left string) {
	master := w.cluster.Server(w.cluster.Master())
	if master == nil || len(w.defects.list()) > 0 {
		return ""
	}
	master.View(func(st *servertest.State) {
		c, jobs := st.Locks().Counts(), st.Jobs()
		holds, _ := st.Holds()
		mayBeRetained := len(st.Retained().All()) > 0 && !w.lastingCallers
		if !mayBeRetained && c.Locks+c.Ranges.Ranges+c.Ranges.Waiting+len(jobs)+holds > 0 {
			left = fmt.Sprintf("%+v, the jobs %v and %d minimum holds", c, jobs, holds)
		}
	})
	return left
}

// unequalReplica names a sound lock server whose state is inconsistent, or not that of the others.
func (w *room) unequalReplica() string {
	digests := map[uint64][2]uint64{}
	for _, name := range slices.DeleteFunc(slices.Clone(w.servers), w.defects.has) {
		s := w.cluster.Server(name)
		if s == nil {
			return name + " is down"
		}
		var err error
		s.View(func(st *servertest.State) {
			own := [2]uint64{st.Digest(), st.Locks().Digest()}
			if other, known := digests[st.Index()]; known && other != own {
				w.stuck("the state of %s differs from another at index %d", name, st.Index())
			}
			digests[st.Index()], err = own, st.Check()
		})
		if err != nil {
			return fmt.Sprintf("%s: %v", name, err)
		}
	}
	if len(digests) > 1 && !w.defects.isolate(w.cluster.Master()) { // a master with a majority stays, even if it misses a server
		return fmt.Sprint("indexes and digests: ", digests)
	}
	return ""
}

// falseStatus names a problem that the status of a repaired cluster still shows, or a missing server that it does not show.
func (w *room) falseStatus() string {
	problems := slices.DeleteFunc(w.cluster.Diagnose().All(time.Now()), func(p diagnosis.Problem) bool {
		lacksWatchdog := p.Kind == diagnosis.KindFenceDevice && w.watchdogs && (w.virtual || w.nodesOnServers() < w.lockServers)
		leadersFail := p.Kind == diagnosis.KindServiceFailing && w.hasFailingLeaders()
		return lacksWatchdog || leadersFail || p.Node == w.spare.Name && w.staysOff(p.Node)
	})
	asksForMount := func(p diagnosis.Problem) bool { return p.Kind == diagnosis.KindNoReplay }
	isDown := func(name string) bool { return w.cluster.Server(name) == nil }
	switch {
	case len(problems) == 0 && slices.ContainsFunc(w.servers, isDown):
		return "all is well without a lock server"
	case slices.ContainsFunc(problems, asksForMount) && len(w.defects.list()) == 0:
		w.changeFile(w.nodes[0], lockName{mountedSpace, "a"})
		return "a mount does not end the wait for a replay"
	case len(problems) > 0 && len(w.defects.list()) == 0:
		return fmt.Sprintf("%s: %s", problems[0].Kind, problems[0].What)
	}
	return ""
}
