package gulmtest

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// operator is what the operator knows who changes the cluster.
type operator struct {
	// version is the newest known version of the configuration.
	version uint64
	// installed are the machines with a lock server: those of the configuration, and removed ones that
	// may still have a vote.
	installed []string
	// oldDisks has for servers a disk that was replaced or removed.
	oldDisks map[string]*replica.Memory

	// node is to be removed from the configuration, or was.
	node string

	mu  sync.Mutex
	off string // node that stays off until it is removed
}

// keepOff says which node is not to be booted, "" for none.
func (o *operator) keepOff(node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.off = node
}

func (o *operator) mayBoot(node string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.off != node
}

// plantedFault is a fault of the lock servers that the simulation has to find.
type plantedFault string

const (
	localAdmission  plantedFault = "a server lets a new disk in without the log"
	oldDiskAccepted plantedFault = "a disk that was replaced or removed is accepted again"
)

// changeFaults are what operators do to a cluster that runs, and need Chaos.Reconfigure.
var changeFaults = []fault{
	{5, "server added", (*Chaos).addServers},
	{5, "server removed", (*Chaos).removeServers},
	{5, "disk wiped", (*Chaos).wipeDisk},
	{5, "old disk returned", (*Chaos).returnOldDisk},
	{3, "node to be removed", (*Chaos).removeNode},
	{2, "fence password changed", (*Chaos).changePassword},
}

// changes returns changeFaults, five times as likely with a planted fault: most schedules would never reach it.
func (x *Chaos) changes() []fault {
	if x.Fault == "" {
		return changeFaults
	}
	return slices.Repeat(changeFaults, 5)
}

// fewestServers is how many lock servers there are at least. The old disk of a server that was alone
// once could found a cluster of its own.
const fewestServers = 3

// addServers adds one or more lock servers.
func (x *Chaos) addServers() bool {
	free := x.freeMachines()
	if len(free) == 0 {
		x.removeServers()
		return false
	}
	free = free[:1+x.roll("count", len(free))]
	return x.configure(func(s ccs.Source) (ccs.Source, error) { return ccs.AddServers(s, free...) })
}

// freeMachines returns the machines that are no lock servers in the configuration, in any order.
func (x *Chaos) freeMachines() []string {
	return x.shuffled("free machines", slices.DeleteFunc(x.Cluster.serverNames(), x.Cluster.Config.IsServer))
}

// removeServers removes a lock server, often the master. If too few would be left, another one takes its place.
func (x *Chaos) removeServers() bool {
	if x.roll("the master", 2) == 0 {
		return x.removeServer(x.serverAt(0))
	}
	return x.removeServer(x.anyServer())
}

func (x *Chaos) removeServer(gone string) bool {
	names, master := x.Cluster.Config.Lock.Servers, x.Cluster.Master()
	if !slices.Contains(names, gone) {
		return false
	}
	var added []string
	if len(names) <= fewestServers {
		added = x.freeMachines()[:1]
	}

	done := x.configure(func(s ccs.Source) (ccs.Source, error) {
		s, err := ccs.AddServers(s, added...)
		if err != nil {
			return s, err
		}
		return ccs.RemoveServers(s, gone)
	})
	if done && gone == master {
		x.hit("master removed")
	}
	return done
}

// followChanges does what is left to do for operators after a change.
func (x *Chaos) followChanges(soon bool) {
	_ = x.callMaster(func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
		_, err := x.readConfiguration(ctx, admin)
		return err
	})
	for _, name := range x.servers() {
		if x.wasRemoved(name) {
			x.uninstall(name)
		}
	}
	for _, name := range x.Cluster.Config.Lock.Servers {
		if !slices.Contains(x.servers(), name) {
			x.Cluster.WipeServer(name)
			x.operator.installed = append(slices.Clone(x.servers()), name)
			x.start(name)
		}
	}
	x.letDiskIn()
	x.followNode(soon)
}

// wasRemoved reports whether a server has ended since it was removed, or takes no part any more.
func (x *Chaos) wasRemoved(name string) bool {
	if s := x.Cluster.Server(name); s != nil && isClosed(s.Done()) && s.Err() == nil {
		return true
	}
	master := x.Cluster.Server(x.Cluster.Master())
	if master == nil || x.Cluster.Config.IsServer(name) {
		return false
	}
	removed := false
	master.View(func(st *state.State) {
		removed = st.Configuration().Version >= x.operator.version && !st.Disks().Has(name)
	})
	return removed && !slices.ContainsFunc(master.Status().Peers, func(p replica.PeerStatus) bool { return p.Name == name })
}

// uninstall ends a server that was removed. If it was added again meanwhile, it begins with an
// empty data folder.
func (x *Chaos) uninstall(name string) {
	x.Cluster.KillServer(name)
	x.keepOldDisk(name)
	x.disks.replaced(name)
	x.operator.installed = slices.DeleteFunc(slices.Clone(x.servers()), func(s string) bool { return s == name })
	x.hit("removed server ended")
}

// keepOldDisk keeps the disk of a server that is down with its machine, or an older copy of its data folder
// alone, to be shown again later.
func (x *Chaos) keepOldDisk(name string) {
	old := x.Cluster.CopyDisk(name)
	copies := x.disks.copies[name]
	if len(copies) > 0 && x.roll("keeps a copy", 2) == 0 {
		old = copies[x.roll("kept copy", len(copies))].PutInto(replica.NewMemory())
	}
	delete(x.disks.copies, name)
	if old.Len() >= shortestLog {
		x.operator.oldDisks[name] = old
	}
}

// wipeDisk takes the disk of a server away, which has a vote. The operator lets the new one in later.
func (x *Chaos) wipeDisk() bool {
	name := x.anyServer()
	if broken := x.disks.brokenServer(); broken != "" {
		name = broken
	}
	if !x.hasDisk(name, "") || !x.disks.wipe(name) {
		return false
	}
	x.Cluster.KillServer(name)
	x.keepOldDisk(name)
	x.Cluster.WipeServer(name)
	if !x.start(name) {
		return true
	}
	if x.Fault == localAdmission {
		time.Sleep(time.Second)
		x.Cluster.KillServer(name)
		x.admitLocally(name)
		x.start(name)
	}
	x.checkRefused(name, "a disk that was not let in")
	return true
}

// hasDisk reports whether a server is to stay and has a vote with the given disk, or any if that is "".
func (x *Chaos) hasDisk(name, generation string) bool {
	master := x.Cluster.Server(x.Cluster.Master())
	if master == nil {
		return false
	}
	has := false
	master.View(func(st *state.State) {
		c, disks := st.Configuration(), st.Disks()
		i := slices.IndexFunc(disks.Admitted, func(d state.Disk) bool { return d.Server == name && (generation == "" || d.Generation == generation) })
		has = i >= 0 && c.Version >= x.operator.version && slices.Contains(c.Servers, name)
	})
	return has && slices.ContainsFunc(master.Status().Peers, func(p replica.PeerStatus) bool { return p.Name == name && p.Voter })
}

// letDiskIn lets the new disk in of the server whose disk was wiped, as gulm_tool server replace does.
func (x *Chaos) letDiskIn() {
	name := x.disks.wipedServer()
	if name == "" {
		return
	}
	if x.hasDisk(name, x.Cluster.DiskGeneration(name)) {
		x.disks.replaced(name)
		x.hit("disk replaced")
		return
	}
	err := x.callMaster(func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
		shown, err := admin.ReplaceServer(ctx, &gulmv1.ReplaceServerRequest{Server: name})
		if err == nil {
			_, err = admin.ReplaceServer(ctx, &gulmv1.ReplaceServerRequest{Server: name, Generation: shown.GetGeneration(), Operator: "chaos"})
		}
		return err
	})
	if err != nil {
		x.Cluster.opt.Log.Info("disk not let in", "server", name, "err", err)
	}
}

// returnOldDisk starts a server for a while with a disk that was replaced or removed.
func (x *Chaos) returnOldDisk() bool {
	return x.startOldDisk(x.Fault == "" && x.roll("machine", 2) == 0)
}

// startOldDisk is returnOldDisk. With moved, the disk goes into the machine that had the newer one.
func (x *Chaos) startOldDisk(moved bool) bool {
	names := slices.Sorted(maps.Keys(x.operator.oldDisks))
	if len(names) == 0 {
		x.wipeDisk()
		return false
	}
	name := x.target("old disk", names[x.roll("old disk", len(names))])
	old := x.operator.oldDisks[name]
	if !x.down(name) && !x.mayKill() || x.disks.anyBad() {
		return false
	}

	x.Cluster.PowerOffServer(name)
	present := x.Cluster.SwapDisk(name, old.Copy())
	if moved {
		x.Cluster.SwapDisk(name, old.PutInto(present))
	}
	if x.Fault == oldDiskAccepted && slices.Contains(x.servers(), name) { // else nothing is sent to it
		x.admitLocally(name)
	}
	if err := x.Cluster.TryStartServer(name); err != nil {
		x.hit("an old disk does not start")
	} else {
		x.checkRefused(name, "an old disk")
	}
	x.Cluster.PowerOffServer(name)
	x.Cluster.SwapDisk(name, present)
	return true
}

// checkRefused watches a server for a while whose disk must be refused: it may learn nothing from the others.
func (x *Chaos) checkRefused(name, what string) {
	index := func() (index uint64) {
		if s := x.Cluster.Server(name); s != nil {
			s.View(func(st *state.State) { index = st.Index() })
		}
		return index
	}
	known := index()
	for range 20 + x.roll("watched", 40) {
		time.Sleep(100 * time.Millisecond)
		if now := index(); now > known {
			x.Cluster.t.Errorf("%s of server %s takes part: it has applied entry %d after %d", what, name, now, known)
			return
		}
	}
	x.hit(what + " refused")
}

// admitLocally is a planted fault: the disk of a server that is down claims to be admitted, and the others
// believe it, although the log does not say so.
func (x *Chaos) admitLocally(name string) {
	var newest replica.Roster
	for _, other := range x.servers() {
		err := x.Cluster.CopyDisk(other).ChangeRoster(func(_ string, known *replica.Roster) {
			if other != name && known.Version >= newest.Version {
				newest = *known
			}
		})
		if err != nil {
			x.Cluster.t.Errorf("disk of %s: %v", other, err)
		}
	}
	x.Cluster.ChangeDisk(name, func(disk *replica.Memory) {
		err := disk.ChangeRoster(func(generation string, known *replica.Roster) {
			*known = replica.Roster{Cluster: newest.Cluster, Version: newest.Version + 1000, Disks: maps.Clone(newest.Disks)}
			known.Disks[name] = generation
		})
		if err != nil {
			x.Cluster.t.Errorf("disk of %s: %v", name, err)
		}
	})
}

// completeChanges waits until the lock servers and nodes are those of the configuration, each with a disk
// that was let in.
func (x *Chaos) completeChanges() {
	x.Cluster.Await(mendLimit, "the lock servers of the configuration", func() bool {
		x.superviseServers()
		x.restartServer()
		x.followChanges(true)
		configured := x.Cluster.Config.Lock.Servers
		if x.operator.node != "" || x.disks.wipedServer() != "" || len(x.servers()) != len(configured) {
			return false
		}
		for _, name := range configured {
			if !x.hasDisk(name, x.Cluster.DiskGeneration(name)) {
				return false
			}
		}
		return true
	})
}
