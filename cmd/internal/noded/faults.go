package noded

import (
	"maps"
	"slices"
	"sync"

	"lock_gulmd/client"
)

// faultList has what status shows of the daemon. Node.ShowWaits takes it as one list.
type faultList struct {
	mu     sync.Mutex
	kernel []client.NodeWait
	// storage has the results of the storage probe.
	storage []client.NodeWait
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

// showKernelWaits replaces the waits of the kernel's DLM.
func (d *nodeDaemon) showKernelWaits(waits []client.NodeWait) {
	f := &d.faults
	f.mu.Lock()
	defer f.mu.Unlock()
	f.kernel = waits
	f.publish(d.forwarder.node)
}

// showStorage replaces the results of the storage probe.
func (d *nodeDaemon) showStorage(waits []client.NodeWait) {
	f := &d.faults
	f.mu.Lock()
	defer f.mu.Unlock()
	f.storage = waits
	f.publish(d.forwarder.node)
}

// publish puts causes before the kernel's waits, and those before the rest, since a long list is cut. The caller holds mu.
func (f *faultList) publish(node *client.Node) {
	if node == nil {
		return
	}
	all := slices.Concat(f.storage, f.kernel)
	for _, part := range slices.Sorted(maps.Keys(f.byPart)) {
		for _, text := range f.byPart[part] {
			all = append(all, client.NodeWait{Kind: client.WaitSettings, Text: text})
		}
	}
	node.ShowWaits(all)
}
