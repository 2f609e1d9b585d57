package rpc

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"

	"lock_gulmd/proto/identity"
)

// maxListings and maxNodeListings bound the Locks calls of all nodes and of one. Each call holds a copy of the state for as long
// as its caller takes to read.
const maxListings, maxNodeListings = 8, 2

// listings admits Locks calls.
type listings struct {
	all *semaphore.Weighted

	mu sync.Mutex
	// byNode has only the nodes with a call.
	byNode map[string]*nodeListings
}

type nodeListings struct {
	slots *semaphore.Weighted
	// calls counts those that run or wait.
	calls int
}

// enter returns the slots of a node, and the function with which the call ends.
func (l *listings) enter(node string) (slots *semaphore.Weighted, leave func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byNode == nil {
		l.byNode = map[string]*nodeListings{}
	}
	own := l.byNode[node]
	if own == nil {
		own = &nodeListings{slots: semaphore.NewWeighted(maxNodeListings)}
		l.byNode[node] = own
	}
	own.calls++
	return own.slots, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if own.calls--; own.calls == 0 {
			delete(l.byNode, node)
		}
	}
}

// admit waits until a caller may list locks, and returns the function that ends the listing. Only nodes wait: their local
// users can make the call, and must not keep an operator from it.
func (l *listings) admit(ctx context.Context, id identity.ID) (end func(), err error) {
	if id.Role != identity.Node {
		return func() {}, nil
	}
	own, leave := l.enter(id.Name)
	if err := own.Acquire(ctx, 1); err != nil {
		leave()
		return nil, err
	}
	if err := l.all.Acquire(ctx, 1); err != nil {
		own.Release(1)
		leave()
		return nil, err
	}
	return func() {
		l.all.Release(1)
		own.Release(1)
		leave()
	}, nil
}
