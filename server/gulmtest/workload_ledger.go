package gulmtest

import (
	"slices"
	"sync"
	"time"

	"lock_gulmd/client"
)

// kernelCall is a call that returns before its result.
type kernelCall struct {
	name   string
	by     *kernelWorker
	lock   *client.Lock
	began  time.Time
	result chan error // has room for the one result
}

// kernelLedger is what the kernel workers of all nodes have started and written. The zero value is ready.
type kernelLedger struct {
	mu sync.Mutex
	// open has the calls without a result, oldest first.
	open []*kernelCall
	// versions has the newest value that a holder has sent, by resource.
	versions map[string]uint64
}

// start records the call that do makes. The mutex keeps its result from arriving before that, so do must not block.
func (g *kernelLedger) start(by *kernelWorker, name string, do func() (*client.Lock, error)) (*kernelCall, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	l, err := do()
	if err != nil {
		return nil, err
	}
	call := &kernelCall{name, by, l, time.Now(), make(chan error, 1)}
	g.open = append(g.open, call)
	return call, nil
}

// end gives a result to the oldest open call of a lock, among its calls of Weaken or among the others. It returns nil if there is none.
func (g *kernelLedger) end(l *client.Lock, weaken bool, result error) *kernelCall {
	g.mu.Lock()
	defer g.mu.Unlock()
	i := slices.IndexFunc(g.open, func(c *kernelCall) bool { return c.lock == l && (c.name == "Weaken") == weaken })
	if i < 0 {
		return nil
	}
	call := g.open[i]
	g.open = slices.Delete(g.open, i, i+1)
	call.result <- result
	return call
}

// openSince returns the calls of live sessions that began before t and have no result.
func (g *kernelLedger) openSince(t time.Time) []*kernelCall {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(g.open), func(c *kernelCall) bool { return !c.began.Before(t) || c.by.ended() })
}

func (g *kernelLedger) version(resource string) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.versions[resource]
}

func (g *kernelLedger) nextVersion(resource string) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.versions == nil {
		g.versions = map[string]uint64{}
	}
	g.versions[resource]++
	return g.versions[resource]
}
