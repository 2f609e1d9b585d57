//go:build e2e

package noded

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// keeping is a cluster of two machines and, by default, one server, for programs that leave their locks to their machine.
type keeping struct {
	*simulation
	t *testing.T
}

// inKeeping runs a test in a cluster whose machines n1 and n2 have a node daemon each.
func inKeeping(t *testing.T, opt gulmtest.ClusterOptions, test func(*keeping)) {
	for seed := range gulmtest.Seeds(t, 1) {
		dir := proctest.MemoryDir(t)
		synctest.Test(t, func(t *testing.T) {
			k := &keeping{newSimulation(t, seed, dir, ""), t}
			opt.Servers, opt.Nodes = max(opt.Servers, 1), 2
			k.start(opt)
			defer k.close()
			time.Sleep(5 * time.Second) // the node daemons log in
			test(k)
		})
	}
}

// keeper is a program that leaves its locks to its machine.
type keeper struct {
	*client.Lockspace
	node    *client.Node
	process *simulated
	machine *machine
}

// starts starts a keeper.
func (k *keeping) starts(machine string) *keeper {
	k.t.Helper()
	m := k.machine(machine)
	p := m.start()
	ctx, cancel := context.WithTimeout(k.t.Context(), time.Minute)
	defer cancel()
	node, err := m.dial(ctx, p, "keeper", client.KeepLocks, 0)
	if err != nil {
		k.t.Fatal(err)
	}
	space, err := node.Join(ctx, "jobs", client.JoinOptions{})
	if err != nil {
		k.t.Fatal(err)
	}
	return &keeper{space, node, p, m}
}

// lock requests the lock for a while.
func (k *keeper) lock(patience time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	_, err := k.Lock(ctx, "job", client.EX)
	return err
}

// kill kills the program.
func (k *keeper) kill() {
	k.machine.end(k.process)
	_ = k.node.Close()
}

// TestKeep_RequestGivenUp: the next program gives up its request for a lock that it takes over, and does not
// know that it had it. The lock stays with the machine.
func TestKeep_RequestGivenUp(t *testing.T) {
	const delay = 50 * time.Millisecond
	inKeeping(t, gulmtest.ClusterOptions{}, func(k *keeping) {
		first := k.starts("n1")
		if err := first.lock(time.Second); err != nil {
			t.Fatal(err)
		}
		first.kill()
		next, other := k.starts("n1"), k.starts("n2")
		k.cluster.Net.SetDelay("lk1", "n1", delay, 0)
		if next.lock(delay/2) == nil {
			t.Fatal("the request has ended in time")
		}
		time.Sleep(time.Second)
		if other.lock(5*time.Second) == nil {
			t.Error("another machine has got the lock")
		}
		if err := next.lock(time.Second); err != nil {
			t.Errorf("the program does not get the lock that it was left: %v", err)
		}
	})
}
