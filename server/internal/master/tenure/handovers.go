package tenure

import "sync"

// Handovers counts how often this server has handed over after a failed fence of one incarnation.
type Handovers struct {
	Incarnation uint64
	Count       int
	// Offered is the server that has last failed to take over, or else this one.
	Offered string
}

// FenceHandovers has the Handovers of each node. The zero value is ready.
type FenceHandovers struct {
	mu     sync.Mutex
	byNode map[string]Handovers
}

// Load returns the zero value for a node that has none.
func (f *FenceHandovers) Load(node string) Handovers {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.byNode[node]
}

// Store replaces those of a node.
func (f *FenceHandovers) Store(node string, h Handovers) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byNode == nil {
		f.byNode = map[string]Handovers{}
	}
	f.byNode[node] = h
}
