package dlm

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"lock_gulmd/client/machine"
	"lock_gulmd/proto/timing"
)

// expiry is the expiry time of the simulated cluster.
const expiry = 6 * time.Second

// setPath breaks or repairs the path between two nodes.
func (w *world) setPath(a, b int, broken bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.broken[[2]int{min(a, b), max(a, b)}] = broken
}

// isBroken reports whether two nodes have no path. The caller holds mu.
func (w *world) isBroken(a, b int) bool { return w.broken[[2]int{min(a, b), max(a, b)}] }

// blocksJoin reports whether a node's mount may fail after it has waited so long: the node is an end of a broken path, or one between
// other nodes has cost no node for two expiry times.
func (w *world) blocksJoin(node int, waited time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for pair, broken := range w.broken {
		if broken && (slices.Contains(pair[:], node) || waited > 2*expiry && !w.machines[pair[0]].dead && !w.machines[pair[1]].dead) {
			return true
		}
	}
	return false
}

func (m *testMachine) CheckPort(ctx context.Context, _ machine.KernelDLM, address netip.Addr, within time.Duration) error {
	network, n := int(address.As4()[1])+1, int(address.As4()[3])
	m.w.mu.Lock()
	answers := m.oldDaemon || !m.w.machines[n].dead && !m.w.isBroken(m.number, n) && !m.w.filtered[[2]int{m.number, n}] && network != m.pings.cut
	m.w.mu.Unlock()
	if answers {
		return nil
	}
	timing.Sleep(ctx, within)
	return errors.New("no answer")
}

// connections returns /proc/net/tcp: a lockspace that is not stopped sends to all its members. The caller holds mu.
func (m *testMachine) connections() (table string) {
	for _, d := range m.spaces {
		for _, n := range d.list {
			repetitions := 0
			if d.running && m.w.isBroken(m.number, n) {
				repetitions = 3
			}
			if d.running || !m.w.closed {
				table += fmt.Sprintf("1: %02X00000A:C1F4 %02X00000A:5248 01 00000040:00000000 01:00000123 %08X 0 0 1234\n", m.number, n, repetitions)
			}
		}
	}
	return table
}

// report returns what the daemon said last of another node. The caller holds mu.
func (m *testMachine) report(other *testMachine) machine.SilentPeer {
	for _, p := range m.pings.silent {
		if p.Number == other.number && p.Incarnation == other.incarnation {
			return p
		}
	}
	return machine.SilentPeer{}
}

// mustFence reports whether the master fences a node for a broken path, by the rules that the tests TestUnreachable of the package
// server check. The caller holds mu.
func (w *world) mustFence(m *testMachine) bool {
	cutOff := false
	for _, g := range w.groups {
		for _, other := range w.machines {
			if other.dead || !g.has(m) || !g.has(other) {
				continue
			}
			there, back := other.report(m), m.report(other)
			if there.SlotUnknown && !other.oldDaemon {
				return false
			}
			holdsView := g.view.Phase != machine.ViewReady && (there.Awaited && there.Silent >= expiry || back.Awaited && back.Silent >= expiry)
			cutOff = cutOff || other.number < m.number && (holdsView || min(there.Silent, back.Silent) >= expiry && (there.Awaited || back.Awaited))
		}
	}
	return cutOff
}

// fencing is the fences that are not for a crash.
type fencing struct {
	stop    chan struct{}
	running sync.WaitGroup
	// cutOff were fenced for a broken path; followed have asked for their own fence.
	cutOff, followed []int
}

// startFencing fences nodes as the lock servers do, until end.
func (w *world) startFencing() *fencing {
	f := &fencing{stop: make(chan struct{})}
	f.running.Go(func() {
		for {
			select {
			case <-f.stop:
				return
			case <-time.After(pingPeriod):
			}
			for n := 1; n <= len(w.machines); n++ {
				f.look(w, n)
			}
		}
	})
	return f
}

func (f *fencing) look(w *world, n int) {
	w.mu.Lock()
	m := w.machines[n]
	daemon, dead, cutOff := m.daemon, m.dead, w.mustFence(m)
	w.mu.Unlock()
	switch {
	case dead:
		return
	case cutOff:
		f.cutOff = append(f.cutOff, n)
	case daemon.Err() != nil:
		f.followed = append(f.followed, n)
		time.Sleep(expiry) // it only stops its heartbeats
	default:
		return
	}
	m.crash()
}

// end returns all nodes that were fenced.
func (f *fencing) end() []int {
	close(f.stop)
	f.running.Wait()
	return slices.Concat(f.cutOff, f.followed)
}
