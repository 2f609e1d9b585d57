package noded

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"lock_gulmd/proto/timing"
)

// card is a kind of step. do reports whether it was possible.
type card struct {
	what   string
	weight int
	do     func(*room, step) bool
}

var deck = slices.Concat(workCards, eventCards, defectCards, []card{{"rest", 0, (*room).restStep}})

func isAmong(cards []card, what string) bool {
	return slices.ContainsFunc(cards, func(c card) bool { return c.what == what })
}

// workCards start and end applications.
var workCards = []card{
	{"lock", 4, starts((*room).holdLock)},
	{"job", 3, starts((*room).runLocked)},
	{"cron job", 2, starts((*room).runCronJob)},
	{"crowd of jobs", 1, (*room).crowdStep},
	{"many leased locks", 1, (*room).manyLeasesStep},
	{"contested lease", 1, contests(func(w *room, u *app) { w.holdLockAs(u, "") })},
	{"contested lease with a child", 1, contests(func(w *room, u *app) { w.holdLockAs(u, "children") })},
	{"contested lease with a worker", 1, contests((*room).holdLockInTree)},
	{"contested lease of a function", 1, contests((*room).holdLockInFunction)},
	{"guard killed", 1, (*room).killGuardStep},
	{"contested lease that is watched", 1, contests((*room).watchLease)},
	{"locks on all nodes", 1, (*room).allLockStep},
	{"worker", 3, (*room).workerStep},
	{"long lease", 2, (*room).longLeaseStep},
	{"orphan", 2, starts((*room).leaveOrphan)},
	{"direct login", 2, starts((*room).loginDirectly)},
	{"mount", 4, (*room).mountStep},
	{"manual lock", 1, (*room).manualLockStep},
	{"view members", 2, (*room).membersStep},
	{"value writers", 1, (*room).valuesStep},
	{"cycle of requests", 1, (*room).cycleStep},
	{"watcher of nodes", 1, starts((*room).watchNodes)},
	{"server inspected", 1, (*room).inspectStep},
	{"impatient calls", 2, (*room).callsStep},
	{"impatient jobs with a hold", 1, (*room).heldJobsStep},
	{"job ended by the operator", 1, (*room).endJobStep},
	{"needless DropExpired", 1, starts((*room).dropExpired)},
	{"exit", 2, (*room).exitStep},
	{"withdrawal", 1, (*room).withdrawStep},
	{"mount crashes", 1, (*room).crashMountStep},
	{"application stopped", 1, (*room).stopAppStep},
	{"application cut off", 1, (*room).cutAppStep},
	{"application reset", 1, (*room).resetAppStep},
	{"direct login stops or crashes", 2, (*room).failDirectStep},
}

// eventCards are failures and actions of the operator after which no part needs a repair.
var eventCards = []card{
	{"daemon restart", 1, (*room).daemonRestartStep},
	{"daemon restart later", 1, later((*room).daemonRestartStep)},
	{"daemon asked to stop", 1, (*room).stopDaemonStep},
	{"file damaged", 2, (*room).damageFileStep},
	{"connections reset", 1, (*room).resetStep},
	{"resume broken", 2, (*room).breakResumeStep},
	{"node stalled", 1, (*room).stallStep},
	{"clean reboot", 1, func(w *room, s step) bool { return w.shutDown(s.node, oneOf(s.rnd, 0, upTo(s.rnd, 10_000))) }},
	{"reboot with a straggler", 1, (*room).stragglerStep},
	{"power cycle", 2, func(w *room, s step) bool { return w.cut(s.node, upTo(s.rnd, 1000)) }},
	{"death", 2, (*room).deathStep},
	{"machine copied", 3, (*room).copyStep},
	{"failover", 1, (*room).failoverStep},
	{"failover later", 2, later((*room).failoverStep)},
	{"blackout", 2, (*room).blackoutStep},
	{"outage", 1, (*room).outageStep},
	{"machine fenced by hand", 1, (*room).fenceByHandStep},
	{"expiry time changed", 1, (*room).expiryStep},
	{"all machines shut down", 1, (*room).shutDownAllStep},
	{"most disks lost", 3, (*room).recoverStep},
	{"backup", 1, (*room).backupStep},
	{"all disks lost", 2, (*room).restoreStep},
	{"disk replaced", 1, (*room).replaceDiskStep},
	{"disk forgets", 3, (*room).forgetStep},
	{"disk lies", 2, (*room).lieStep},
	{"disk lost in a blackout", 1, (*room).loseDiskInBlackoutStep},
	{"old disk returned", 2, (*room).rollBackDiskStep},
	{"server removed and added", 3, (*room).readdServerStep},
	{"rolling upgrade", 1, (*room).upgradeStep},
	{"needless commands", 3, (*room).mistakeStep},
	{"fence password changed", 1, (*room).passwordStep},
	{"setting changed", 1, (*room).settingStep},
	{"fencing of servers changed", 2, (*room).serverFencingStep},
	{"node added or removed", 2, (*room).spareStep},
	{"dead node removed", 2, (*room).scrapSpareStep},
	{"node expired by the operator", 1, (*room).expireStep},
}

// defectCards break a part for the length of their step.
var defectCards = []card{
	{"cut off", 4, breaks((*room).cutOff)},
	{"one link cut", 2, breaks((*room).cutLink)},
	{"node behind a standby", 2, breaks((*room).cutBehindStandby)},
	{"partition", 2, breaks((*room).partition)},
	{"Raft port closed", 2, breaks((*room).closeRaftPort)},
	{"client port closed", 2, breaks((*room).closeClientPort)},
	{"links delayed", 2, breaks((*room).delayLinks)},
	{"connections stall", 3, breaks((*room).stallConnections)},
	{"large packets dropped", 1, breaks((*room).dropLargePackets)},
	{"new connections blocked", 1, breaks((*room).blockNewConnections)},
	{"disks slow", 2, breaks((*room).slowDisks)},
	{"disk full", 2, breaks((*room).fillDisk)},
	{"all disks full", 1, breaks((*room).fillAllDisks)},
	{"disk fails", 2, breaks((*room).failDisk)},
	{"disk hangs", 2, breaks((*room).hangDisk)},
	{"no fence route", 2, breaks((*room).cutFenceRoute)},
	{"fence device faulty", 1, breaks((*room).breakFenceDevice)},
	{"fence acts late", 2, breaks((*room).delayFenceDevice)},
	{"fencing paused", 1, breaks((*room).pauseFencing)},
	{"limit lowered", 2, breaks((*room).lowerLimit)},
	{"server stopped", 2, breaks((*room).stopServer)},
	{"all servers asked to stop", 1, breaks((*room).askServersToStop)},
	{"machine off", 2, breaks((*room).switchOff)},
	{"daemons paused", 1, breaks((*room).pauseDaemons)},
	{"machine frozen", 3, breaks((*room).freeze)},
	{"system calls fail", 2, passes((*room).failSystemCalls)},
	{"run directory full", 1, passes((*room).fillRunDirectory)},
	{"DLM cut off", 1, passes((*room).cutDLM)},
	{"daemon down", 1, breaks((*room).keepDaemonDown)},
	{"socket denied", 1, breaks((*room).denySocket)},
	{"settings file faulty", 2, breaks((*room).breakSettings)},
	{"server keeps crashing", 2, breaks((*room).loopServer)},
	{"daemon keeps crashing", 1, breaks((*room).loopDaemon)},
	{"machine keeps rebooting", 2, breaks((*room).loopMachine)},
}

// minorityDefects are those of one lock server. Many schedules end with as many as the quorum allows.
var minorityDefects = []string{
	"Raft port closed", "Raft port closed", "client port closed", "no fence route", "machine off", "disks slow", "new connections blocked", "server keeps crashing",
	"disk full", "disk fails", "disk hangs",
}

// lastSteps need an election or a fence. One of them follows the last repair, since most lasting defects harm nothing before that.
var lastSteps = []string{"outage", "outage", "outage", "death", "failover", "clean reboot"}

func (w *room) daemonRestartStep(s step) bool {
	m := w.live(s.node)
	return m != nil && m.tryKillDaemon()
}

// stopDaemonStep is a restart by the service manager, or a plain SIGTERM.
func (w *room) stopDaemonStep(s step) bool {
	m := w.live(s.node)
	if m == nil {
		return false
	}
	if run := locked(&m.mu, func() *daemonRun { return m.daemon }); run != nil && s.rnd.IntN(2) == 0 {
		run.restarting.Store(true)
	}
	return m.stopDaemon()
}

// resetStep ends the connections of a machine a few times, so that a reset can hit the recovery from the one before.
func (w *room) resetStep(s step) bool {
	name := w.anyMachine(s)
	for range oneOf(s.rnd, 1, 2, 3) {
		for _, host := range w.hostsOf(name) {
			for _, other := range w.hostsOf(without(w.all, name)...) {
				w.cluster.Net.Break(host, other)
			}
		}
		time.Sleep(upTo(s.rnd, 100))
	}
	return true
}

// breakResumeStep loses the master's replies to a node and resets their connections, and repeats that while the sessions resume.
func (w *room) breakResumeStep(s step) bool {
	master := w.cluster.Master()
	if master == "" || w.live(s.node) == nil {
		return false
	}
	for _, limit := range []time.Duration{200 * ms, 50 * ms, 50 * ms} {
		for _, host := range without(w.hostsOf(s.node), master) {
			w.cluster.Net.CutOneWay(master, host)
		}
		time.Sleep(anyOrder(s.rnd, ms, limit))
		for _, host := range without(w.hostsOf(s.node), master) {
			w.cluster.Net.Break(master, host)
			w.cluster.Net.HealOneWay(master, host)
		}
		w.applyDefects()
		time.Sleep(oneOf(s.rnd, 0, upTo(s.rnd, 10), w.retryPause))
	}
	return true
}

// stallStep stops all processes of a node, too briefly for a fence. The applications continue before their daemon.
func (w *room) stallStep(s step) bool {
	m := w.live(s.node)
	if m == nil {
		return false
	}
	processes := m.running()
	m.host.Pause()
	for _, p := range processes {
		p.pause()
	}
	time.Sleep(anyOrder(s.rnd, 100*time.Millisecond, deckExpiry/3))
	for _, p := range processes {
		p.resume()
	}
	time.Sleep(upTo(s.rnd, 50))
	m.host.Resume()
	time.Sleep(deckExpiry / 3) // two stalls must not add up
	return true
}

func (w *room) crowdStep(s step) (started bool) {
	for range oneOf(s.rnd, 3, 10, 30) {
		own := s
		own.rnd = rand.New(rand.NewPCG(s.rnd.Uint64(), 0))
		started = starts((*room).runLocked)(w, own)
	}
	return started
}

// manyLeasesStep gives each application a lock of its own, so that all their leases end together.
func (w *room) manyLeasesStep(s step) (started bool) {
	for i := range oneOf(s.rnd, 3, 10, 30) {
		own := rand.New(rand.NewPCG(s.rnd.Uint64(), 0))
		started = w.startApp(s.node, lockName{leasedSpace, strconv.Itoa(i)}, own, (*room).holdLock) != nil
	}
	return started
}

// allLockStep gives each node a lock that has its name.
func (w *room) allLockStep(s step) (started bool) {
	for _, node := range w.nodes {
		l := lockName{oneOf(s.rnd, fencedSpace, fencedSpace, leasedSpace), node}
		if w.leasesOnly {
			l.space = leasedSpace
		}
		started = w.startApp(node, l, rand.New(rand.NewPCG(s.rnd.Uint64(), 0)), (*room).holdLock) != nil || started
	}
	return started
}

// later returns a step that occurs at any time within a lease, among other steps or after the last one.
func later(do func(*room, step) bool) func(*room, step) bool {
	return func(w *room, s step) bool {
		w.harm.pending.Add(1)
		w.running.Go(func() {
			defer w.harm.pending.Add(-1)
			if timing.Sleep(w.ctx, upTo(s.rnd, int(w.lease.Milliseconds()))) {
				do(w, s)
			}
		})
		return true
	}
}

func oneOf[T any](rnd *rand.Rand, all ...T) T { return all[rnd.IntN(len(all))] }
