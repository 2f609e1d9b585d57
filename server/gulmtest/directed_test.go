//go:build e2e

package gulmtest

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// A directed schedule leaves nothing that it requires to chance. Its steps set up what they need and wait for their outcome,
// so it meets all of them with any seed.

// direct runs the faults of script on a new cluster, and requires each of them and the given events. setup completes
// the Chaos and its workload.
func direct(t *testing.T, opt ClusterOptions, setup func(*Chaos), script func(*Chaos) []fault, events ...string) {
	t.Helper()
	t.Parallel()
	for shared := range Seeds(t, planned(15)) {
		synctest.Test(t, func(t *testing.T) {
			seed := &Seed{N: shared.N, Campaign: NewCampaign(t)} // steps look at the counts, which earlier seeds must not change
			opt.Log, opt.Settings = simulationLog(seed), "fence_start_delay = 20"
			c := NewCluster(t, seed.N, opt)
			defer c.Close()
			w := &Workload{Cluster: c, Seed: seed, Workers: 1, Resources: 1, Rest: time.Second, Careful: true}
			x := &Chaos{Cluster: c, Workload: w, Seed: seed}
			setup(x)
			c.StartAll()
			c.AwaitMaster(time.Minute)
			for _, name := range c.NodeNames() {
				w.Boot(name)
			}

			var plan []step
			required, rnd := slices.Clone(events), seed.Rand("directed")
			for _, f := range script(x) {
				plan, required = append(plan, drawStep(rnd, f)), append(required, f.what)
			}
			awaitWork(c, w)
			x.run(plan)
			c.Disk.Check(t)
			if !t.Failed() {
				seed.Campaign.Sometimes.Require(t, required...)
			}
		})
	}
}

// once returns each of the kinds in an order that depends on the seed.
func (x *Chaos) once(kinds []fault) []fault { return Deal(x.Seed.Rand("order"), kinds, len(kinds)) }

// kind returns the listed fault of that name.
func (x *Chaos) kind(what string) fault {
	kinds := x.kinds()
	return kinds[slices.IndexFunc(kinds, func(f fault) bool { return f.what == what })]
}

// within reports whether ok came true in time. It calls ok while everything else is blocked, so its answer still holds at
// the return.
func within(limit time.Duration, ok func() bool) bool {
	for began := time.Now(); time.Since(began) < limit; time.Sleep(100 * time.Millisecond) {
		if synctest.Wait(); ok() {
			return true
		}
	}
	return false
}

// met reports whether all events have occurred in this schedule.
func (x *Chaos) met(events ...string) bool {
	return !slices.ContainsFunc(events, func(e string) bool { return x.Seed.Campaign.Sometimes.Count(e) == 0 })
}

// meets waits for events.
func (x *Chaos) meets(events ...string) bool {
	return within(30*time.Second, func() bool { return x.met(events...) })
}

// masterKnows reports whether there is a master, and ok holds for its state.
func (x *Chaos) masterKnows(ok func(*state.State) bool) (knows bool) {
	if s := x.Cluster.Server(x.Cluster.Master()); s != nil {
		s.View(func(st *state.State) { knows = ok(st) })
	}
	return knows
}

// settle repairs everything, also disks, and waits until all servers are trusted members.
func (x *Chaos) settle() {
	x.Cluster.Await(mendLimit, "a repaired cluster", func() bool {
		x.repair()
		if i := slices.IndexFunc(x.servers(), x.disks.liar); i >= 0 {
			x.disks.giveUp(x.servers()[i])
		}
		if x.disks.brokenServer() != "" {
			x.wipeDisk()
		}
		x.letDiskIn()
		return !x.disks.anyBad() && len(x.servers()) == len(x.Cluster.Config.Lock.Servers) &&
			!slices.ContainsFunc(x.servers(), func(name string) bool { return !x.hasDisk(name, x.Cluster.DiskGeneration(name)) })
	})
}

// scene is a step that begins with a repaired cluster, and is complete when do has led to the events.
func scene(what string, do func(*Chaos) bool, events ...string) fault {
	return fault{what: what, do: func(x *Chaos) bool {
		x.settle()
		return do(x) && x.meets(events...)
	}}
}

// TestSimulation_everyFault has each kind of fault that needs neither bad disks nor an operator's changes.
func TestSimulation_everyFault(t *testing.T) {
	direct(t, ClusterOptions{Nodes: 2, PowerOn: true, Level: oldLevel}, func(x *Chaos) {
		x.Upgrade, x.Workload.KernelPace = true, time.Second
	}, func(x *Chaos) []fault { return x.once(x.kinds()) })
}

// TestSimulation_everyOutcome has the outcomes that faults at random times rarely have.
func TestSimulation_everyOutcome(t *testing.T) {
	direct(t, ClusterOptions{FenceServers: true, PowerOn: true, Tune: shortLog}, func(x *Chaos) {
		x.Workload.Views, x.Workload.Rest = true, 0
	}, func(x *Chaos) []fault {
		return append(x.once([]fault{
			scene("holder paused until it is expired", (*Chaos).expireHolder, "holder stopped in time", "node told expired", "member started after a failure"),
			scene("servers away until locks are lost", (*Chaos).outlastLeases, "locks regained after lost"),
			scene("standby away until it needs a snapshot", (*Chaos).outrunStandby, snapshotInstalled),
			scene("stream forwarded", (*Chaos).forwardStream),
		}), scene("nodes left to work", func(*Chaos) bool { return true }, "converted", "try failed", "request withdrawn", "member left"))
	}, "node told lost", "server fenced", "fence succeeded")
}

// writer returns a node with a worker between two looks at its lock, or "".
func (d *Disk) writer() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, b := range d.blocks {
		for _, h := range b.holds {
			if strings.HasPrefix(name, "r") && h.mode.Writes() && !h.dead {
				return h.Node
			}
		}
	}
	return ""
}

func (x *Chaos) isFenced(name string) bool {
	return x.masterKnows(func(st *state.State) bool {
		n, _ := st.Members().Node(name)
		return n.State != member.LoggedIn && n.Fence.State == member.FenceSucceeded
	})
}

// expireHolder lets a holder continue between its expiry and its fence, which is slow and fails once.
func (x *Chaos) expireHolder() bool {
	c, name := x.Cluster, ""
	if !x.meets("member started") || !within(time.Minute, func() bool { name = c.Disk.writer(); return name != "" }) {
		return false
	}
	calls := len(c.Power.Calls())
	c.Power.Set(x.target("holder", name), fencetest.Behaviour{Delay: 2 * time.Second, Fail: 1})
	c.Net.Host(name).Pause()
	expired := within(time.Minute, func() bool { return len(c.Power.Calls()) > calls })
	c.Net.Host(name).Resume()
	return expired && within(time.Minute, func() bool {
		return slices.ContainsFunc(c.Power.Calls()[calls:], func(call fencetest.Call) bool { return call.Cut })
	})
}

func (x *Chaos) outlastLeases() bool {
	sometimes, rounds := &x.Seed.Campaign.Sometimes, x.Workload.Rounds("n1")
	within(time.Minute, func() bool { return x.Workload.Rounds("n1") > rounds })
	before := sometimes.Count("node told lost")
	for _, name := range x.servers() {
		x.kill(name)
	}
	defer x.repair()
	return within(time.Minute, func() bool { return sometimes.Count("node told lost") > before })
}

func (x *Chaos) outrunStandby() bool {
	name := x.anyStandby()
	missed := x.Cluster.Server(name).Status().LastIndex + 150
	x.kill(name)
	defer x.repair()
	return within(time.Minute, func() bool {
		return x.isFenced(name) && x.masterKnows(func(st *state.State) bool { return st.Index() > missed })
	})
}

func (x *Chaos) forwardStream() bool {
	standby := x.anyStandby()
	x.Cluster.Net.Partition([]string{x.anyNode()}, without(x.servers(), standby))
	return within(30*time.Second, func() bool { return x.Cluster.forwards(standby) })
}

// TestSimulation_everyChange has each change by an operator, and each way in which a disk is rejected.
func TestSimulation_everyChange(t *testing.T) {
	direct(t, ClusterOptions{Nodes: 2, Spares: 2}, func(x *Chaos) { x.Reconfigure = true }, func(x *Chaos) []fault {
		return slices.Concat([]fault{
			scene("node removed and added", (*Chaos).removeAndAddNode, "node removed from the configuration", "node added again"),
			scene("disk wiped", (*Chaos).wipeDisk),
			scene("old disk in its own machine", func(x *Chaos) bool { return x.startOldDisk(false) }, "an old disk refused"),
			scene("old disk in the place of its successor", func(x *Chaos) bool { return x.startOldDisk(true) }),
			scene("master removed and started again", (*Chaos).restartRemovedMaster, "master removed", "an old disk does not start"),
			x.kind("times changed"),
		}, x.once(changeFaults))
	}, withChanges...)
}

// restartRemovedMaster waits until the disk knows of its removal.
func (x *Chaos) restartRemovedMaster() bool {
	name := x.serverAt(0)
	s := x.Cluster.Server(name)
	if !x.removeServer(name) {
		return false
	}
	x.followChanges(false)
	if !within(time.Minute, func() bool { return isClosed(s.Done()) }) {
		return false
	}
	x.settle()
	x.operator.oldDisks = map[string]*replica.Memory{name: x.Cluster.CopyDisk(name)}
	return x.startOldDisk(false)
}

func (x *Chaos) removeAndAddNode() bool {
	x.removeNode()
	name := x.operator.node
	removed := within(time.Minute, func() bool {
		_, configured := x.Cluster.Config.Node(name)
		if configured && x.pendingFences() == 0 {
			x.followNode(false)
			time.Sleep(time.Second)
		}
		return !configured
	})
	x.Workload.Boot(name)
	defer x.followNode(true)
	return removed && x.meets("removed node refused")
}

// TestSimulation_everyBadDisk has each kind of power cut and of damage.
func TestSimulation_everyBadDisk(t *testing.T) {
	direct(t, ClusterOptions{Nodes: 2, Tune: longLog}, func(x *Chaos) { x.BadDisks, x.Workload.Values = true, true }, func(x *Chaos) []fault {
		script := []fault{
			scene("standby's disk lies", (*Chaos).lieUntilNoticed),
			scene("disk lost while entries are in doubt", (*Chaos).loseDiskInBlackout, "disk replaced in doubt", "value block not valid"),
			scene("end of a log lost", func(x *Chaos) bool { return x.damage(x.anyServer(), x.forgetEnd) }),
		}
		for part := range replica.PartSnapshots + 1 {
			script = append(script, scene("reverted "+part.String(), func(x *Chaos) bool { return x.revertAfterChange(part) }))
		}
		for _, f := range x.once(x.diskFaults()) {
			script = append(script, scene(f.what, f.do))
		}
		return append(script, scene("disk replaced from a snapshot", func(x *Chaos) bool {
			if !x.met(snapshotInstalled) && x.wipeDisk() {
				x.settle()
			}
			return true
		}, snapshotInstalled))
	}, withBadDisks...)
}

// damage cuts the power of a server, and starts it with what change makes of its disk.
func (x *Chaos) damage(name string, change func(name string)) bool {
	if !x.disks.claim(name) {
		return false
	}
	x.Cluster.PowerOffServer(name)
	change(name)
	x.start(name)
	return true
}

// revertAfterChange sees to it that the part has changed since the copy to which it goes back.
func (x *Chaos) revertAfterChange(part replica.Part) bool {
	name := x.anyStandby()
	old, index := x.Cluster.CopyDisk(name), x.appliedByAll()
	if old.Len() < shortestLog || !x.killMaster() {
		return false
	}
	x.settle()
	if part == replica.PartSnapshots {
		within(time.Minute, func() bool { return x.appliedByAll() > index+snapshotEntries })
		time.Sleep(2 * snapshotPeriod)
	}
	return x.damage(name, func(name string) { x.revert(name, part, old) })
}

func (x *Chaos) lieUntilNoticed() bool {
	time.Sleep(3 * time.Second) // for requests in the log
	name, known := x.anyStandby(), x.appliedByAll()
	x.damage(name, func(name string) { x.lie(name, known) })
	noticed := x.disks.liar(name) && within(30*time.Second, func() bool {
		x.superviseServers()
		return x.met("server noticed that its disk lies")
	})
	x.settle()
	return noticed
}

// TestSimulation_everyReplay interrupts replays of journals in each way.
func TestSimulation_everyReplay(t *testing.T) {
	direct(t, ClusterOptions{Nodes: 4, PowerOn: true}, func(x *Chaos) { x.Workload.Journals = 8 }, func(x *Chaos) []fault {
		script := []fault{
			duringReplay("unmount", func(x *Chaos) bool { return x.orderLeave(false) && x.meets("unmounted during a replay") }),
			duringReplay("withdrawal", func(x *Chaos) bool { return x.orderLeave(true) && x.meets("withdrew while another recovers") }),
			duringReplay("death of the recoverer", func(x *Chaos) bool {
				x.Cluster.Node(x.target("recoverer", x.Cluster.Disk.recoverer())).Kill()
				return x.Cluster.Disk.RecoverersDied() > 0 // unless it has ended the replay in its last moment
			}),
		}
		for _, what := range replayFaults {
			script = append(script, duringReplay(what, func(x *Chaos) bool { return x.attempt(x.kind(what)) }))
		}
		return append(x.once(script),
			scene("mounts until one is a spectator", func(x *Chaos) bool { return x.leaveUntil("spectator mounted", false) }),
			scene("replays until one fails", func(x *Chaos) bool { return x.leaveUntil("replay failed", true) }))
	}, withJournals()...)
}

// recoverer returns a node that replays a journal, or "".
func (d *Disk) recoverer() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, j := range d.journals {
		if j.replays && !d.isDead(j.replayer) {
			return j.replayer.Node
		}
	}
	return ""
}

// duringReplay is a step that lets nodes withdraw until one replays a journal, which then lasts until do returns.
func duringReplay(what string, do func(*Chaos) bool) fault {
	return scene("replay with "+what, func(x *Chaos) bool {
		disk := x.Cluster.Disk
		x.Workload.slowReplays.Store(true)
		defer x.Workload.slowReplays.Store(false)
		if synctest.Wait(); !disk.Replaying() && !x.orderLeave(true) {
			return false
		}
		return within(3*time.Second, disk.Replaying) && do(x)
	})
}

// orderLeave ends the mount of a node that is neither steady nor the recoverer.
func (x *Chaos) orderLeave(withdraw bool) bool {
	return within(10*time.Second, func() bool {
		for _, name := range without(x.shuffled("leaver", x.Cluster.NodeNames()[1:]), x.Cluster.Disk.recoverer()) {
			if x.tellToLeave(name, withdraw) {
				return true
			}
		}
		return false
	})
}

func (x *Chaos) tellToLeave(name string, withdraw bool) bool {
	select {
	case x.Workload.leaveOrders(name) <- withdraw:
		return true
	default:
		return false
	}
}

// leaveUntil ends mounts until the event has occurred. The steady node gives its replays away, since it never fails.
func (x *Chaos) leaveUntil(event string, withdraw bool) bool {
	return within(10*time.Minute, func() bool {
		if x.met(event) {
			return true
		}
		switch x.Cluster.Disk.recoverer() {
		case "":
			x.orderLeave(withdraw)
		case "n1":
			x.tellToLeave("n1", false)
		}
		return false
	})
}

// replayFaults are the kinds of fault that must also occur while a journal is being replayed.
var replayFaults = []string{
	"master killed", "server restarted", "node killed", "host paused", "servers partitioned", "node cut off", "one-way cut", "fencer faulty",
}

// withJournals returns the events that must be met with journals in play.
func withJournals() []string {
	events := []string{
		"first mounter replayed all", "spectator mounted", "node unmounted", "node withdrew", "journal replayed by another", "recoverer died",
		"replay failed", "withdrew while another recovers", "unmounted during a replay",
	}
	for _, what := range replayFaults {
		events = append(events, what+" during a replay")
	}
	return events
}
