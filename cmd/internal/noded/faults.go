package noded

import (
	"maps"
	"slices"
	"sync"

	"lock_gulmd/client"
	nodelogin "lock_gulmd/client/machine"
)

// faultList has what status shows of the daemon. Login.ShowWaits takes it as one list.
type faultList struct {
	mu     sync.Mutex
	kernel []nodelogin.NodeWait
	// storage has the results of the storage probe.
	storage []nodelogin.NodeWait
	// room is empty unless the run directory is full, a socket is gone, or the daemon is out of file descriptors.
	room []nodelogin.NodeWait
	// sockets are the paths of those that the daemon has created.
	sockets []string
	// units are those that their locks do not protect.
	units []nodelogin.NodeWait
	// refusals name the users who have reached a limit.
	refusals []nodelogin.NodeWait
	// lostRecord is empty unless the record of an application was damaged.
	lostRecord []nodelogin.NodeWait
	// byPart has what a daemon that has taken over runs without, by the part that has failed.
	byPart map[string][]string
}

// showFaults replaces what status shows for one part. Before the login it only notes that.
func (d *nodeDaemon) showFaults(part string, texts ...string) {
	f := &d.faults
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byPart == nil {
		f.byPart = map[string][]string{}
	}
	f.byPart[part] = texts
	f.publish(d.forwarder.node)
}

func (d *nodeDaemon) showKernelWaits(waits []nodelogin.NodeWait) { d.replace(&d.faults.kernel, waits) }

func (d *nodeDaemon) showStorage(waits []nodelogin.NodeWait) { d.replace(&d.faults.storage, waits) }

func (d *nodeDaemon) showRoom(waits []nodelogin.NodeWait) { d.replace(&d.faults.room, waits) }

func (d *nodeDaemon) showLostRecord() {
	if d.programs.HasLostRecord() {
		const text = "the record of an application was damaged, so its locks stay held"
		d.replace(&d.faults.lostRecord, []nodelogin.NodeWait{{Kind: nodelogin.WaitRestart, Text: text}})
	}
}

// replace sets one of the lists of d.faults.
func (d *nodeDaemon) replace(list *[]nodelogin.NodeWait, waits []nodelogin.NodeWait) {
	f := &d.faults
	f.mu.Lock()
	defer f.mu.Unlock()
	*list = waits
	f.publish(d.forwarder.node)
}

// publish puts causes before the kernel's waits, and those before the rest, since a long list is cut. The caller holds mu.
func (f *faultList) publish(node *client.Node) {
	if node == nil {
		return
	}
	all := slices.Concat(f.storage, f.room, f.lostRecord, f.units, f.kernel, f.refusals)
	for _, part := range slices.Sorted(maps.Keys(f.byPart)) {
		for _, text := range f.byPart[part] {
			all = append(all, nodelogin.NodeWait{Kind: nodelogin.WaitSettings, Text: text})
		}
	}
	client.Internal().Machine(node).ShowWaits(all)
}
