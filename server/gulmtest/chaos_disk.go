package gulmtest

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// badDisks damages the disks of lock servers when their machines lose power: they lose the
// end of the log, keep an older log, term and vote, or snapshots, or lie. At most one disk
// is bad at a time, until its server has caught up and no doubt is open.
type badDisks struct {
	// copies are older states of the disks.
	copies map[string][]*replica.Memory

	mu sync.Mutex
	// bad is the server with the bad disk, or "". One that lies stays bad.
	bad  string
	lies bool
	// broken is set if that disk must be replaced: it was refused, or its server has
	// noticed that its state is wrong.
	broken bool
	// wiped is set if the server has an empty disk, until an operator has let that in.
	wiped bool
}

// anyBad reports whether a disk is bad.
func (d *badDisks) anyBad() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.bad != ""
}

// lasting reports whether a disk stays bad unless an operator replaces it.
func (d *badDisks) lasting() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lies || d.broken
}

// wipe records that a server has an empty disk now. It reports false if that of another one is bad.
func (d *badDisks) wipe(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.bad != "" && d.bad != name {
		return false
	}
	d.bad, d.lies, d.broken, d.wiped = name, false, false, true
	return true
}

// wipedServer returns the server with an empty disk, or "".
func (d *badDisks) wipedServer() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.wiped {
		return ""
	}
	return d.bad
}

// replaced records that a server has a good disk, or was removed.
func (d *badDisks) replaced(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.bad == name {
		d.bad, d.lies, d.broken, d.wiped = "", false, false, false
	}
}

// brokenServer returns the server whose disk must be replaced, or "".
func (d *badDisks) brokenServer() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.broken {
		return ""
	}
	return d.bad
}

// claim makes the disk of a server the bad one, unless there is another one.
func (d *badDisks) claim(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.broken || d.wiped || d.bad != "" && d.bad != name {
		return false
	}
	d.bad = name
	return true
}

// release records that a server is trusted again.
func (d *badDisks) release(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.bad == name && !d.lies && !d.wiped {
		d.bad = ""
	}
}

// giveUp records that the disk of a server must be replaced. ok is false if that disk is good.
func (d *badDisks) giveUp(name string) (ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.bad != name || d.wiped {
		return false
	}
	d.broken = true
	return true
}

// liar reports whether the disk of a server lies.
func (d *badDisks) liar(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lies && d.bad == name
}

// diskFaults returns the kinds of fault that need Chaos.BadDisks.
func (x *Chaos) diskFaults() []fault {
	kinds := []fault{{6, "power lost", (*Chaos).losePower}}
	if opt := x.Cluster.opt; opt.Servers >= fewestServers {
		kinds = append(kinds, fault{6, "grant known to two servers", (*Chaos).losePowerAfterCut})
		if opt.LogStore == "" { // real directories cannot be replaced
			kinds = append(kinds, fault{2, "disk lost in a blackout", (*Chaos).loseDiskInBlackout})
		}
	}
	return kinds
}

// shortestLog is how many entries a disk keeps at least. A server that has none takes part in founding
// a cluster, which is another matter.
const shortestLog = 5

// copyDisks keeps the present state of one disk, to which that disk may go back later.
func (x *Chaos) copyDisks() {
	name := x.byRole()[x.roll("copied disk", len(x.servers()))]
	if x.disks.copies == nil {
		x.disks.copies = map[string][]*replica.Memory{}
	}
	if disk := x.Cluster.CopyDisk(name); disk.Len() >= shortestLog {
		x.disks.copies[name] = append(x.disks.copies[name], disk)
	}
}

// losePower cuts the power of some servers, one of which may have a bad disk, and starts
// them again one after the other.
func (x *Chaos) losePower() bool {
	names := x.shuffled("servers", x.byRole())
	return x.cutPower(names[:1+x.roll("count", len(names))])
}

// losePowerAfterCut cuts a server off for a moment, so that the others know more than it does.
// Then these lose power, and those that are back first may have forgotten that.
func (x *Chaos) losePowerAfterCut() bool {
	standby := x.anyStandby()
	others := x.shuffled("servers", without(x.byRole(), standby))
	if x.Cluster.Master() == "" {
		return false
	}
	x.Cluster.Net.Partition([]string{standby}, others)
	time.Sleep(time.Duration(200+x.roll("length", 2500)) * time.Millisecond)
	return x.cutPower(others)
}

// loseDiskInBlackout cuts the power of all servers, one of which comes back with an empty disk. The others elect a master
// in doubt, and the operator replaces the disk at once.
func (x *Chaos) loseDiskInBlackout() bool {
	lost := x.anyServer()
	if !x.allDisksProven() || !x.hasDisk(lost, "") || x.disks.anyBad() || !x.disks.wipe(lost) {
		return false
	}
	for _, name := range x.servers() {
		x.Cluster.PowerOffServer(name)
	}
	x.Cluster.WipeServer(lost)
	delete(x.disks.copies, lost)
	x.Cluster.Net.HealAll()
	x.Cluster.Await(mendLimit, "the new disk of "+lost, func() bool {
		x.superviseServers()
		x.restartServer()
		x.letDiskIn()
		return x.disks.wipedServer() == ""
	})

	if master := x.Cluster.Server(x.Cluster.Master()); master != nil {
		master.View(func(s *state.State) {
			if s.Doubt().Open() {
				x.Seed.Campaign.Sometimes.Hit("disk replaced in doubt")
			}
		})
	}
	return true
}

// allDisksProven reports whether every server has been a trusted member for long enough to have recorded that outside its
// disk. Without that record its disk counts as a second bad one after a power cut.
func (x *Chaos) allDisksProven() bool {
	allTrusted := func() bool {
		return !slices.ContainsFunc(x.servers(), func(name string) bool {
			s := x.Cluster.Server(name)
			return s == nil || s.Status().Doubtful
		})
	}
	if !allTrusted() || x.appliedByAll() < shortestLog {
		return false
	}
	time.Sleep(2 * time.Second)
	return allTrusted()
}

// cutPower cuts the power of servers and starts them again in their order. The first one may
// have a bad disk.
func (x *Chaos) cutPower(names []string) bool {
	known := x.appliedByAll()
	x.target("without power", fmt.Sprint(names))
	for _, name := range names {
		x.Cluster.PowerOffServer(name)
	}
	x.damageDisk(names[0], known)
	if x.roll("heals", 4) > 0 {
		x.Cluster.Net.HealAll()
	}

	for i, name := range names {
		time.Sleep(x.rollTime(fmt.Sprint("boot ", i), 1+x.roll(fmt.Sprint("slowest boot ", i), 12_000)))
		if x.down(name) {
			x.start(name)
		}
	}
	return true
}

// appliedByAll returns the newest log index that every server has applied, 0 if one is down.
func (x *Chaos) appliedByAll() uint64 {
	applied := ^uint64(0)
	for _, name := range x.servers() {
		s := x.Cluster.Server(name)
		if s == nil {
			return 0
		}
		s.View(func(st *state.State) { applied = min(applied, st.Index()) })
	}
	return applied
}

// damageDisk damages the disk of a server that is down, unless it is a real one or another disk is bad. known is
// the newest entry that all servers have applied.
func (x *Chaos) damageDisk(name string, known uint64) {
	if x.Cluster.opt.LogStore != "" || !x.disks.claim(name) {
		return
	}

	var old *replica.Memory
	if copies := x.disks.copies[name]; len(copies) > 0 {
		old = copies[x.roll("copy", len(copies))]
	}
	damaged := false
	for part := range replica.PartSnapshots + 1 {
		if part == replica.PartSnapshots && len(x.servers()) == 1 {
			continue // the log may not reach back to it, and there is no other copy
		}
		if old != nil && x.roll("older "+part.String(), 4) == 0 {
			x.revert(name, part, old)
			damaged = true
		}
	}
	damaged = damaged || x.roll("lies", 6) == 0 && x.lie(name, known)
	if !damaged || x.roll("forgets too", 2) == 0 {
		x.forgetEnd(name)
	}
}

func (x *Chaos) revert(name string, part replica.Part, old *replica.Memory) {
	x.Cluster.ChangeDisk(name, func(disk *replica.Memory) { disk.Revert(part, old) })
	x.hitDisk(name, "disk has older "+part.String())
}

func (x *Chaos) forgetEnd(name string) {
	n := 1 + x.roll("entries", 1+x.roll("most entries", 200))
	x.Cluster.ChangeDisk(name, func(disk *replica.Memory) { disk.ForgetEnd(min(n, disk.Len()-shortestLog)) })
	x.hitDisk(name, "disk lost the end of its log")
}

func (x *Chaos) hitDisk(name, what string) {
	x.Seed.Campaign.Sometimes.Hit(what)
	x.Cluster.opt.Log.Info("damage", "what", what, "disk", name)
}

// lie replaces one batch of requests in the log of a server by a command without effect. The
// other servers know the right one: of an entry that only a bad disk has, nothing tells the truth.
func (x *Chaos) lie(name string, known uint64) bool {
	if len(x.servers()) < 3 {
		return false
	}
	var batches []uint64
	x.Cluster.RewriteDisk(name, func(index uint64, command state.Command) state.Command {
		if _, ok := command.(*state.Batch); ok && index <= known {
			batches = append(batches, index)
		}
		return command
	})
	if len(batches) == 0 {
		return false
	}

	x.disks.mu.Lock()
	x.disks.lies = true
	x.disks.mu.Unlock()
	chosen := batches[len(batches)-1-x.roll("batch", min(20, len(batches)))]
	x.Cluster.RewriteDisk(name, func(index uint64, command state.Command) state.Command {
		if index == chosen {
			return state.ServerEntered{Server: name}
		}
		return command
	})
	x.hitDisk(name, "disk lies")
	return true
}

// start starts a server that is down, unless its disk must be replaced. Only a bad disk may be
// refused.
func (x *Chaos) start(name string) bool {
	if name == x.disks.brokenServer() {
		return false
	}
	err := x.Cluster.TryStartServer(name)
	if err == nil {
		return true
	}
	if x.Reconfigure && errors.Is(err, replica.ErrRemoved) {
		x.uninstall(name)
		return false
	}
	if !x.disks.giveUp(name) {
		x.Cluster.t.Errorf("server %s refuses a good disk: %v", name, err)
	}
	x.hitDisk(name, "disk refused")
	return false
}

// grantsLocks reports whether there is a master without an open doubt.
func (x *Chaos) grantsLocks() (grants bool) {
	if master := x.Cluster.Server(x.Cluster.Master()); master != nil {
		master.View(func(s *state.State) { grants = !s.Doubt().Open() })
	}
	return grants
}

// maxStops is how often a server with a good disk may stop by itself. It does so when the others
// have lost what it knows, and goes on with what they have when it is started again.
const maxStops = 5

// superviseServers ends the processes of servers that have stopped by themselves; they are started
// again like all others. One whose disk lies stops for good. It also sees when a bad disk is good again.
func (x *Chaos) superviseServers() {
	for _, name := range x.servers() {
		s := x.Cluster.Server(name)
		switch {
		case s == nil:
		case x.Reconfigure && x.wasRemoved(name):
			x.uninstall(name)
		case !isClosed(s.Done()):
			if !s.Status().Doubtful && x.grantsLocks() {
				x.disks.release(name)
			}

		case x.disks.liar(name):
			x.Cluster.KillServer(name)
			x.disks.giveUp(name)
			x.hitDisk(name, "server noticed that its disk lies")

		default:
			x.Cluster.KillServer(name)
			x.Seed.Campaign.Sometimes.Hit("server stopped by itself")
			if x.stops++; x.stops > maxStops {
				x.Cluster.t.Errorf("server %s stops again and again: %v", name, s.Err())
			}
		}
	}
}
