package outbox

import (
	"slices"
	"sync"
)

// Watcher collects the names of nodes whose state has changed. It cannot overflow,
// since it holds each name once.
type Watcher struct {
	wake signal

	mu    sync.Mutex
	nodes []string
	err   error
}

// Watch returns a watcher; end it with Unwatch. Call it in the same machine.View
// that reads the present state, so that no change is missed.
func (h *Hub) Watch() *Watcher {
	w := &Watcher{wake: make(signal, 1)}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.watchers[w] = struct{}{}
	return w
}

// Unwatch removes a watcher.
func (h *Hub) Unwatch(w *Watcher) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.watchers, w)
}

// Wake returns a channel that holds a value when there is something to take.
func (w *Watcher) Wake() <-chan struct{} { return w.wake }

// Take returns the names of the nodes that changed, in order of their first
// change, or why the watcher was closed.
func (w *Watcher) Take() ([]string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	nodes := w.nodes
	w.nodes = nil
	if len(nodes) == 0 && w.err != nil {
		return nil, w.err
	}
	if w.err != nil {
		w.wake.send()
	}
	return nodes, nil
}

func (w *Watcher) addNode(node string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Contains(w.nodes, node) {
		w.nodes = append(w.nodes, node)
	}
	w.wake.send()
}

func (w *Watcher) close(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = err
	w.wake.send()
}
