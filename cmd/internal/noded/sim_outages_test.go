package noded

import (
	"slices"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/servertest"
)

// This file is the list of the known outages: those in which a sound majority of the lock servers waits for an operator. Whoever
// repairs one deletes its excuse, and moves its schedules to fixedSchedules.

// outageSchedules each need the excuse that they name. One without a name meets its outage in about a third of its runs. None is
// known that repeats "master keeps crashing" or "node cannot connect".
var outageSchedules = []struct {
	name, excuse string
	schedule     schedule
}{
	{"a blocked master loses its nodes, and cannot give a rebooted server its vote", "successor lacks a vote", schedule{2, layout{lockServers: 3, lease: 4000 * ms}, []step{
		{what: "locks on all nodes", node: "n1", choices: 185163, patient: true, pause: 2000 * ms},
		{what: "new connections blocked", node: "n1", at: atMaster, pause: 2000 * ms},
		{what: "machine off", node: "n1", at: atStandby, length: 1000 * ms, pause: 10000 * ms},
		{what: "client port closed", node: "n1", at: atMaster, length: 1000 * ms},
	}}},
	{"a view waits for a node without a socket", "node has no socket", schedule{1, layout{lockServers: 1, lease: 4000 * ms}, []step{
		{what: "view members", node: "n1", patient: true, pause: 1000 * ms},
		{what: "locks on all nodes", node: "n1", choices: 185163, patient: true, pause: 2000 * ms},
		{what: "socket denied", node: "n1"},
	}}},
	{"a node dies right after the repair of an outlet that has lied", "outlet has lied", schedule{1, layout{lockServers: 1, methods: "bmc", lease: 4000 * ms}, []step{
		{what: "locks on all nodes", node: "n1", choices: 855078, patient: true, pause: 2000 * ms},
		{what: "fence device faulty", node: "n1", choices: 678942, patient: true, length: 25000 * ms, pause: 25100 * ms},
		{what: "death", node: "n1", choices: 64537, patient: true},
	}}},
	{"the only lock server reboots, and reboots are not trusted", "reset proves nothing", schedule{1, layout{lockServers: 1, combined: true, distrustsReboots: true, lease: 4000 * ms}, []step{
		{what: "locks on all nodes", node: "n1", choices: 185163, patient: true, pause: 2000 * ms},
		{what: "power cycle", node: "lk1", patient: true},
	}}},
	{"a virtual machine reboots while another is down, and quorum needs it", "reset proves nothing", schedule{1, layout{lockServers: 3, combined: true, virtual: true, lease: 4000 * ms}, []step{
		{what: "locks on all nodes", node: "lk1", choices: 185163, patient: true, pause: 2000 * ms},
		{what: "machine off", node: "lk3", at: "lk3", pause: 20000 * ms},
		{what: "power cycle", node: "lk2", patient: true},
	}}},
	{"a server with a full disk and the longest log keeps rebooting", "", schedule{3, layout{lockServers: 3, lease: 4000 * ms}, []step{
		{what: "locks on all nodes", node: "n1", choices: 185163, patient: true, pause: 2000 * ms},
		{what: "value writers", node: "n1", pause: 500 * ms},
		{what: "disks slow", node: "n1", at: "lk2", length: 3000 * ms, delay: 300 * ms},
		{what: "disks slow", node: "n1", at: "lk3", length: 3000 * ms, pause: 1500 * ms, delay: 300 * ms},
		{what: "disk full", node: "n1", at: "lk1"},
		{what: "machine keeps rebooting", node: "n1", at: "lk1", choices: 945037},
		{what: "outage", node: "n1", choices: 190195},
	}}},
}

// outageSigns recognize them. Each is asked about each defect, whose first machine gets the excuse.
var outageSigns = []struct {
	excuse  string
	defects []string
	applies func(w *room, d *defect) bool
}{
	{"successor lacks a vote", []string{"new connections blocked", "large packets dropped"}, func(w *room, d *defect) bool {
		return d.at[0] == w.cluster.Master() && w.successorLacksVote()
	}},
	{"master keeps crashing", []string{"server keeps crashing"}, func(w *room, _ *defect) bool { return w.mayLackTrustedMajority() }},
	{"full disk wins elections", []string{"machine keeps rebooting"}, func(w *room, loop *defect) bool {
		return slices.ContainsFunc(w.defects.list(), func(d *defect) bool { return d.what == "disk full" && slices.Equal(d.at, loop.at) })
	}},
	{"node cannot connect", networkDefects, func(w *room, d *defect) bool {
		status := locked(&w.operator.mu, func() *gulmv1.StatusReply { return w.operator.status })
		return d.isolates && slices.ContainsFunc(status.GetWaits(), func(x *gulmv1.Wait) bool {
			return x.GetKind() == string(diagnosis.KindNodeConnections) && slices.Contains(d.at, x.GetNode())
		})
	}},
	{"node has no socket", []string{"socket denied"}, func(w *room, d *defect) bool {
		m := w.live(d.at[0])
		return m != nil && m.noSocket.Load()
	}},
}

// knownOutage returns the excuse for a cluster that makes no progress, nil if it has none.
func (w *room) knownOutage() *openExcuse {
	for _, sign := range outageSigns {
		for _, d := range w.defects.list() {
			if slices.Contains(sign.defects, d.what) && len(d.at) > 0 && sign.applies(w, d) {
				return &openExcuse{d.at[0], sign.excuse}
			}
		}
	}
	return nil
}

// successorLacksVote reports whether a running lock server has rebooted, or has not followed the master since its election.
func (w *room) successorLacksVote() bool {
	master := w.cluster.Server(w.cluster.Master())
	return master != nil && slices.ContainsFunc(master.Status().Peers, func(p servertest.ReplicaPeerStatus) bool {
		s := w.cluster.Server(p.Name)
		return s != nil && (s.Status().Doubtful || !p.Self && !p.Counts)
	})
}

// A wait calls the operator when it has lasted for helpTime, and again after each helpPause.
const helpTime, helpPause = 70 * time.Second, 20 * time.Second

// callLater returns a function that a wait calls in each round.
func (w *room) callLater() func() {
	next := time.Now().Add(helpTime)
	return func() {
		if time.Now().After(next) {
			next = time.Now().Add(helpPause)
			w.callOperator()
		}
	}
}

// callOperator is for a cluster that makes no progress. Only in a known outage may the operator repair a defect, and only one for
// which the diagnosis has advice. Otherwise the wait goes on, and fails the test at its limit.
func (w *room) callOperator() {
	if e := w.knownOutage(); e != nil && w.repairAsAdvised() {
		w.harm.possible.Store(true)
		w.tolerates(e.machine, e.cause, true)
	}
}

// checkResetIsNoProof is called when the operator has to acknowledge a machine that has been reset.
func (w *room) checkResetIsNoProof(name string) {
	status := locked(&w.operator.mu, func() *gulmv1.StatusReply { return w.operator.status })
	provesReboot := nodeIn(status, name).GetBootId() != "" && !w.distrustsReboots && !w.virtual && slices.Contains(w.nodes, name)
	if master := w.cluster.Server(w.cluster.Master()); master != nil {
		master.View(func(st *servertest.State) { provesReboot = provesReboot && !st.LoginPresumed(name) })
	}
	if !w.tolerates(name, "reset proves nothing", !provesReboot || w.live(name) == nil || w.defects.has(name) || w.defects.disturb()) {
		w.stuck("the operator has to acknowledge the reset of %s, although its reboot is a proof", name)
	}
}

// firstAnswerTime is enough for the sound devices of all nodes to answer.
const firstAnswerTime = 1500 * ms

// noteTestsDue is called before the first fault. The servers must have tested the outlets of the nodes that are logged in by then.
func (w *room) noteTestsDue() {
	for _, name := range w.nodes {
		if m := w.live(name); m != nil && w.isLoggedIn(name) && time.Since(time.Unix(0, m.firstLoginAt.Load())) > firstAnswerTime {
			w.cues.tested.Store(name, true)
		}
	}
}

// checkUntested is called when the operator has to acknowledge a machine whose outlet the servers have never seen on.
func (w *room) checkUntested(name string) {
	mayHaveForgotten := name == w.spare.Name || locked(&w.power.mu, func() bool { return !w.power.lostAt.IsZero() })
	mayConcernAnother := strings.Contains(w.methods, " ") && w.defects.haveIncluded(fenceDefects...)
	if !w.tolerates(name, "outlet never seen on", !w.cues.hasTested(name) || mayHaveForgotten || mayConcernAnother) {
		w.stuck("the operator has to acknowledge %s, although a test has, or should have, found its outlet on", name)
	}
}
