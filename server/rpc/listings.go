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
	// byNode has a *semaphore.Weighted by name; there are no more than certificates.
	byNode sync.Map
}

// admit waits until a caller may list locks, and returns the function that ends the listing. Only nodes wait: their local
// users can make the call, and must not keep an operator from it.
func (l *listings) admit(ctx context.Context, id identity.ID) (end func(), err error) {
	if id.Role != identity.Node {
		return func() {}, nil
	}
	entry, _ := l.byNode.LoadOrStore(id.Name, semaphore.NewWeighted(maxNodeListings))
	own := entry.(*semaphore.Weighted)
	if err := own.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	if err := l.all.Acquire(ctx, 1); err != nil {
		own.Release(1)
		return nil, err
	}
	return func() {
		l.all.Release(1)
		own.Release(1)
	}, nil
}
