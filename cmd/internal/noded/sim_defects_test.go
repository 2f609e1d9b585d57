package noded

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
)

// defect is a part that stays broken until it is repaired.
type defect struct {
	// what is the kind of step that has caused it, "" if it is part of another step.
	what string
	// at are the machines that have it.
	at []string
	// isolates: it may keep these machines from reaching others in time.
	isolates bool
	// only, if set, is the one lock server from which it keeps their nodes.
	only string
	// through, if set, is the one lock server that their nodes still reach.
	through string
	// apply is called again after each repair, since undo may repair other defects of its kind as well. It may be nil.
	apply, undo func()
	// aftermath is how long it can delay the servers after its repair.
	aftermath time.Duration
	// lasts: no timer ends it.
	lasts bool
	// flaps: it comes and goes.
	flaps bool
	// emptyDisk: its repair needs a majority of the other servers.
	emptyDisk bool
}

// disturbs reports whether a lock server has the defect. That of a node must not delay the servers.
func (d *defect) disturbs() bool {
	return slices.ContainsFunc(d.at, func(name string) bool { return strings.HasPrefix(name, "lk") })
}

// defects are those of a room.
type defects struct {
	// changing is held while defects are applied or undone. It is taken before all other mutexes.
	changing sync.Mutex

	mu     sync.Mutex
	active []*defect
	// settled is when the repaired ones have no effect any more.
	settled  time.Time
	repaired []*defect
}

func (all *defects) list() []*defect {
	return locked(&all.mu, func() []*defect { return slices.Clone(all.active) })
}

func (all *defects) onlyLasting() bool {
	return !slices.ContainsFunc(all.list(), func(d *defect) bool { return !d.lasts })
}

// disturb reports whether a defect may be delaying the servers.
func (all *defects) disturb() bool {
	return slices.ContainsFunc(all.list(), (*defect).disturbs) || locked(&all.mu, func() bool { return time.Now().Before(all.settled) })
}

func (all *defects) has(machine string) bool {
	return slices.ContainsFunc(all.list(), func(d *defect) bool { return slices.Contains(d.at, machine) })
}

func (all *defects) include(kinds ...string) bool {
	return slices.ContainsFunc(all.list(), func(d *defect) bool { return slices.Contains(kinds, d.what) })
}

// haveIncluded is include, but also counts the defects that are repaired.
func (all *defects) haveIncluded(kinds ...string) bool {
	return all.include(kinds...) || locked(&all.mu, func() bool {
		return slices.ContainsFunc(all.repaired, func(d *defect) bool { return slices.Contains(kinds, d.what) })
	})
}

// haveHit is haveIncluded for one machine.
func (all *defects) haveHit(machine string, kinds ...string) bool {
	ever := locked(&all.mu, func() []*defect { return slices.Concat(all.active, all.repaired) })
	return slices.ContainsFunc(ever, func(d *defect) bool { return slices.Contains(kinds, d.what) && slices.Contains(d.at, machine) })
}

func (all *defects) areAmong(kinds ...string) bool {
	return !slices.ContainsFunc(all.list(), func(d *defect) bool { return !slices.Contains(kinds, d.what) })
}

func (all *defects) isolate(machine string) bool {
	return slices.ContainsFunc(all.list(), func(d *defect) bool { return d.isolates && slices.Contains(d.at, machine) })
}

// wiped returns the servers with empty disks.
func (all *defects) wiped() (names []string) {
	for _, d := range all.list() {
		if d.emptyDisk {
			names = append(names, d.at...)
		}
	}
	return names
}

// breaks returns a step that causes a defect, unless cause returns nil.
func breaks(cause func(*room, step) *defect) func(*room, step) bool {
	return func(w *room, s step) bool {
		d := cause(w, s)
		if d == nil {
			return false
		}
		if d.flaps = s.flaps && d.apply != nil; d.flaps {
			w.flap(d, drawPeriod(s))
		}
		d.what, d.lasts = s.what, s.length == 0
		w.log.Info("defect", "what", s.what, "at", d.at)
		repair := w.damage(d)
		w.running.Go(func() {
			if !d.lasts && w.outlast(s) {
				repair()
			}
		})
		return true
	}
}

func (w *room) damage(d *defect) (repair func()) {
	w.defects.mu.Lock()
	w.defects.active = append(w.defects.active, d)
	w.defects.mu.Unlock()
	w.applyDefects()
	return func() { w.repair(func(other *defect) bool { return other == d }) }
}

func (w *room) applyDefects() { w.repair(func(*defect) bool { return false }) }

// repair ends the defects that match, and applies the others.
func (w *room) repair(match func(*defect) bool) {
	all := &w.defects
	all.changing.Lock()
	defer all.changing.Unlock()
	w.excuseIsolated()
	for _, d := range all.list() {
		if !match(d) {
			continue
		}
		w.log.Info("repair", "at", d.at)
		d.undo()
		all.mu.Lock()
		all.active = slices.DeleteFunc(all.active, func(other *defect) bool { return other == d })
		all.repaired = append(all.repaired, d)
		if end := time.Now().Add(d.aftermath + 2*w.expiry()); d.disturbs() && end.After(all.settled) {
			all.settled = end
		}
		all.mu.Unlock()
	}
	for _, d := range all.list() {
		if d.apply != nil {
			d.apply()
		}
	}
}

// repairMajority repairs a random majority of the lock servers, and one node if none of them is one. All else stays broken.
func (w *room) repairMajority() {
	rnd := w.seed.Rand("majority")
	order := without(gulmtest.Deal(rnd, w.servers, len(w.servers)), w.defects.wiped()...)
	if len(order) <= len(w.servers)/2 { // the present servers may all be needed
		w.repair(func(d *defect) bool { return !d.emptyDisk })
		return
	}
	if !w.anyMajority {
		for _, d := range w.defects.list() {
			if len(d.at) == 1 && slices.Contains(order, d.at[0]) {
				order = append(without(order, d.at[0]), d.at[0])
			}
		}
	}
	sound := order[:len(w.servers)/2+1]
	if !w.combined {
		sound = append(sound, oneOf(rnd, w.nodes...))
	}
	w.log.Info("a majority is repaired", "machines", sound)
	w.repair(func(d *defect) bool { return len(without(d.at, sound...)) < len(d.at) })
	w.seed.Campaign.Sometimes.Add("defect left", len(w.defects.list()))
}

func without(names []string, gone ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(gone, name) })
}

// anyServer returns the master for half of the steps that name no server.
func (w *room) anyServer(s step) string {
	other := oneOf(s.rnd, w.servers...)
	return cmp.Or(w.named(s), oneOf(s.rnd, w.cluster.Master(), other), other)
}

func (w *room) anyMachine(s step) string {
	return cmp.Or(w.named(s), oneOf(s.rnd, s.node, w.anyServer(s)))
}

// named returns the one machine that a step names, "" for none.
func (w *room) named(s step) string {
	switch s.at {
	case atMaster:
		return w.cluster.Master()
	case atStandby:
		return without(w.servers, w.cluster.Master())[0]
	case atAll:
		return ""
	}
	return s.at
}

// oneOrAll chooses all for a third of the steps that leave it open.
func oneOrAll(s step, one string, all []string) []string {
	if s.at == atAll || s.at == "" && s.rnd.IntN(3) == 0 {
		return all
	}
	return []string{one}
}

// hostsOf returns the hosts by which machines talk to others.
func (w *room) hostsOf(machines ...string) (hosts []string) {
	for _, name := range machines {
		hosts = append(hosts, name, name+"-noded")
	}
	w.apps.mu.Lock()
	defer w.apps.mu.Unlock()
	for _, u := range w.apps.all {
		if u.direct.Load() && slices.Contains(machines, u.machine.name) {
			hosts = append(hosts, u.name)
		}
	}
	return hosts
}

// silentOrReset chooses between a firewall that drops and one that rejects.
func silentOrReset(s step) []gulmtest.CutOption {
	return oneOf(s.rnd, nil, nil, []gulmtest.CutOption{gulmtest.Reset})
}

// separate cuts the machines at from others, in the given directions.
func (w *room) separate(at, others []string, out, in bool, how ...gulmtest.CutOption) *defect {
	net := w.cluster.Net
	eachLink := func(do func(from, to string)) {
		for _, a := range w.hostsOf(at...) {
			for _, b := range w.hostsOf(without(others, at...)...) {
				if out {
					do(a, b)
				}
				if in {
					do(b, a)
				}
			}
		}
	}
	return &defect{
		at: at, isolates: true, undo: func() { eachLink(net.HealOneWay) },
		apply: func() { eachLink(func(from, to string) { net.CutOneWay(from, to, how...) }) },
	}
}

func (w *room) cutOff(s step) *defect {
	return w.separate([]string{oneOf(s.rnd, s.node, w.anyMachine(s))}, w.all, true, true, silentOrReset(s)...)
}

func (w *room) cutLink(s step) *defect {
	server, way := w.anyServer(s), s.rnd.IntN(3)
	d := w.separate([]string{oneOf(s.rnd, without(w.all, server)...)}, []string{server}, way != 0, way != 1, silentOrReset(s)...)
	d.only = server
	return d
}

// cutBehindStandby leaves a node one standby, which forwards its streams.
func (w *room) cutBehindStandby(s step) *defect {
	if len(w.servers) < 3 || slices.Contains(w.servers, s.node) {
		return nil
	}
	standby := oneOf(s.rnd, without(w.servers, w.cluster.Master())...)
	d := w.separate([]string{s.node}, without(w.servers, standby), true, true, silentOrReset(s)...)
	d.through = standby
	return d
}

func (w *room) partition(s step) *defect {
	return w.separate(gulmtest.Deal(s.rnd, w.all, len(w.all)/2), w.all, true, true, silentOrReset(s)...)
}

// closePort is a defect of a server by which some machines cannot use a port of others.
func (w *room) closePort(s step, server string, from, to []string, port string) *defect {
	net, how := w.cluster.Net, silentOrReset(s)
	return &defect{at: []string{server}, isolates: true, only: server, undo: net.UnblockPorts, aftermath: time.Minute / 2, apply: func() {
		for _, host := range w.hostsOf(from...) {
			for _, name := range to {
				net.BlockPort(host, name+port, how...)
				net.DropConnections(host, name+port, how...)
			}
		}
	}}
}

func (w *room) closeRaftPort(s step) *defect {
	server := w.anyServer(s)
	from, to := []string{server}, without(w.servers, server)
	if len(to) == 0 {
		return nil
	}
	if s.choices%2 == 0 {
		from, to = to, from
	}
	return w.closePort(s, server, from, to, ":40041")
}

func (w *room) closeClientPort(s step) *defect {
	server := w.anyServer(s)
	return w.closePort(s, server, without(w.all, server), []string{server}, ":40040")
}

func (w *room) delayLinks(s step) *defect {
	net, at, roundTrip := w.cluster.Net, oneOrAll(s, w.anyMachine(s), w.all), s.delay
	return &defect{
		at: at, isolates: roundTrip > w.expiry()/12, aftermath: 10 * roundTrip,
		apply: func() { net.SetRoundTrip(roundTrip, at...) }, undo: func() { net.SetRoundTrip(0, at...) },
	}
}

const longestLocalStall = 100 * ms

// stallConnections lets the connections of a machine overtake each other, for half of the steps also those to its node daemon.
func (w *room) stallConnections(s step) *defect {
	at, local := oneOrAll(s, w.anyMachine(s), w.all), oneOf(s.rnd, 0, min(s.delay, longestLocalStall))
	stall := func(remote, local time.Duration) {
		for _, name := range at {
			w.cluster.Net.StallConnections(name, remote, local)
		}
	}
	return &defect{
		at: at, isolates: s.delay > w.expiry()/12, aftermath: 10 * s.delay, apply: func() { stall(s.delay, local) }, undo: func() { stall(0, 0) },
	}
}

func (w *room) dropLargePackets(s step) *defect {
	net, name := w.cluster.Net, w.anyMachine(s)
	return &defect{at: []string{name}, isolates: true, apply: func() { net.DropLargePackets(name) }, undo: net.RepairUplinks}
}

func (w *room) blockNewConnections(s step) *defect {
	net, name, how := w.cluster.Net, w.anyMachine(s), silentOrReset(s)
	return &defect{at: []string{name}, isolates: true, apply: func() { net.BlockNewConnections(name, how...) }, undo: net.RepairUplinks}
}

func (w *room) hasSwitch() bool { return !w.leasesOnly && (!w.watchdogs || w.methods != "") }

func (w *room) cutFenceRoute(s step) *defect {
	c, name := w.cluster, w.anyServer(s)
	if !w.hasSwitch() {
		return nil
	}
	return &defect{
		at: []string{name}, aftermath: time.Minute, apply: func() { c.SetFenceRoute(name, false) }, undo: func() { c.SetFenceRoute(name, true) },
	}
}

func (w *room) breakFenceDevice(s step) *defect {
	if !w.hasSwitch() {
		return nil
	}
	b := oneOf(s.rnd, fencetest.Behaviour{}, fencetest.Behaviour{Fail: -1}, fencetest.Behaviour{Fail: -1}, fencetest.Behaviour{Hang: true})
	b.Delay = anyOrder(s.rnd, 100*time.Millisecond, 15*time.Second)
	b.Power = oneOf(s.rnd, "", "", fence.PowerNone, fence.PowerOff)
	return w.misbehave(s, b)
}

// longestFenceDelay bounds how late delayFenceDevice lets a command take effect.
const longestFenceDelay = 15 * time.Second

// delayFenceDevice lets the commands for an outlet take effect although their agent was ended.
func (w *room) delayFenceDevice(s step) *defect {
	if !w.hasSwitch() {
		return nil
	}
	delay := anyOrder(s.rnd, time.Second, longestFenceDelay)
	return w.misbehave(s, fencetest.Behaviour{Delay: delay, Late: true, Lands: true, OnDelay: oneOf(s.rnd, 0, delay), OnFails: s.rnd.IntN(4) == 0})
}

// misbehave counts as a defect of all servers, so that any majority gets its repair.
func (w *room) misbehave(s step, b fencetest.Behaviour) *defect {
	power := w.cluster.Power
	return &defect{at: w.servers, aftermath: 3 * time.Minute, apply: func() { power.Set(s.node, b) }, undo: func() { power.Set(s.node, fencetest.Behaviour{}) }}
}

// excuseFeeding is called during a pause of fencing. A node that is cut off does not learn of its end.
func (w *room) excuseFeeding() {
	for _, name := range w.nodes {
		w.excuse(name, "watchdog suspended")
	}
}

// pauseFencing leaves it to the operator to resume.
func (w *room) pauseFencing(step) *defect {
	pauses := &w.operator.pauses
	pauses.Add(1)
	w.excuseFeeding()
	if _, err := callMaster(w, gulmv1.AdminServiceClient.PauseFencing, &gulmv1.PauseFencingRequest{Operator: "operator", Reason: "step"}); err != nil {
		pauses.Add(-1)
		return nil
	}
	return &defect{at: w.servers, undo: func() { pauses.Add(-1) }}
}

// stopServer kills the process of a lock server, or shuts it down.
func (w *room) stopServer(s step) *defect {
	name := w.anyServer(s)
	if !w.power.mayCut(name) {
		return nil
	}
	release := w.power.hold(serverOn(name))
	switch s.rnd.IntN(4) {
	case 0:
		w.terminateServer(name, false)
	case 2:
		w.shutDownServer(name, true)
	}
	w.cluster.KillServer(name)
	return &defect{at: []string{name}, undo: release}
}

// askServersToStop runs gulm_tool shutdown for all lock servers at once. Those that quorum needs must refuse.
func (w *room) askServersToStop(step) *defect {
	if len(w.servers) < 3 || !w.power.isHonest() {
		return nil
	}
	d, asking := &defect{}, sync.WaitGroup{}
	var mu sync.Mutex
	var releases []func()
	for _, name := range w.servers {
		release := w.power.hold(serverOn(name))
		asking.Go(func() {
			if !w.shutDownServer(name, false) {
				release()
				return
			}
			mu.Lock()
			defer mu.Unlock()
			d.at, releases = append(d.at, name), append(releases, release)
		})
	}
	asking.Wait()
	d.undo = func() {
		for _, release := range releases {
			release()
		}
	}
	if len(d.at) == 0 {
		return nil
	}
	return d
}

// switchOff cuts the power of a machine. For odd choices it shuts a node down first.
func (w *room) switchOff(s step) *defect {
	name := w.anyMachine(s)
	release := w.power.hold(name)
	if s.choices%2 == 1 {
		w.shutDown(name, oneOf(s.rnd, 0, upTo(s.rnd, 3000)))
	}
	if !w.cut(name, 0) {
		release()
		return nil
	}
	return &defect{at: []string{name}, undo: release}
}

// pauseDaemons stops their traffic, but not their timers. A restart ends it.
func (w *room) pauseDaemons(s step) *defect {
	name := w.anyMachine(s)
	hosts := []string{name, name + "-noded"}
	for _, host := range hosts {
		w.cluster.Net.Host(host).Pause()
	}
	return &defect{at: []string{name}, isolates: true, undo: func() {
		for _, host := range hosts {
			w.cluster.Net.Host(host).Resume()
		}
	}}
}

// breakSettings lasts for one boot at most, and often restarts the daemon. Without the last good settings that may cost the machine.
func (w *room) breakSettings(s step) *defect {
	m := w.live(s.node)
	if m == nil || !w.isLoggedIn(s.node) || !w.power.mayCut(s.node) {
		return nil
	}
	write := func(typo string) {
		m.mu.Lock()
		m.typo = typo
		m.mu.Unlock()
		m.writeSettings()
	}
	write(oneOf(s.rnd, `servers = [`, `servers = []`, `name = "stranger"`, `log_level = "loud"`, `no_such_key = 1`))
	unrecorded := s.rnd.IntN(4) == 0 && service.RemoveRecord(recordDirOf(m.runDir)) == nil
	if s.rnd.IntN(4) > 0 {
		m.killDaemon()
	}
	return &defect{at: []string{s.node}, isolates: unrecorded, undo: func() { write("") }}
}

// denySocket restarts a node daemon, which then cannot create its socket. It lasts for one boot at most.
func (w *room) denySocket(s step) *defect {
	m := w.live(s.node)
	if m == nil || !w.power.mayCut(s.node) {
		return nil
	}
	m.noSocket.Store(true)
	m.killDaemon()
	return &defect{at: []string{s.node}, undo: func() { m.noSocket.Store(false) }}
}

func (w *room) keepDaemonDown(s step) *defect {
	m := w.live(s.node)
	if m == nil {
		return nil
	}
	m.keptDown.Add(1)
	m.killDaemon()
	return &defect{at: []string{s.node}, isolates: true, undo: func() { m.keptDown.Add(-1) }}
}
