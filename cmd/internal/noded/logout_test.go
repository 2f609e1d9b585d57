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

// TestLogout_WithoutServersReleasesKeptLocks: a program has logged out while no lock server answered. The node
// daemon logs it out later, and its locks do not wait for the next program of its name.
func TestLogout_WithoutServersReleasesKeptLocks(t *testing.T) {
	for seed := range gulmtest.Seeds(t, 1) {
		dir := proctest.MemoryDir(t)
		synctest.Test(t, func(t *testing.T) {
			s := newSimulation(t, seed, dir, "")
			s.start(gulmtest.ClusterOptions{Servers: 1, Nodes: 2})
			defer s.close()
			time.Sleep(5 * time.Second) // the node daemons log in

			lock := func(machine string, onEnd client.ProgramEnd) (*simulated, *client.Node) {
				m := s.machine(machine)
				p := m.start()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				node, err := m.dial(ctx, p, "keeper", onEnd, 0)
				if err != nil {
					t.Fatal(err)
				}
				space, err := node.Join(ctx, "jobs", client.JoinOptions{})
				if err != nil {
					t.Fatal(err)
				}
				if _, err = space.Lock(ctx, "job", client.EX); err != nil {
					t.Error(machine, err)
				}
				return p, node
			}
			p, keeper := lock("n1", client.KeepLocks)
			s.cluster.KillServer("lk1")
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			defer cancel()
			if keeper.Logout(ctx) == nil {
				t.Error("logged out without a lock server")
			}
			s.machine("n1").end(p)
			time.Sleep(callTimeout) // the daemon has given up the program's own calls
			s.cluster.StartServer("lk1")
			lock("n2", client.ReleaseLocks)
		})
	}
}

// TestLogout_EndsWithTheDaemon: synctest fails if the daemon leaves a call behind that waits for a master.
func TestLogout_EndsWithTheDaemon(t *testing.T) {
	withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
		j := g.hold(client.ReleaseLocks)
		defer j.exit()
		g.cluster.KillServer("lk1")
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(g.t.Context(), time.Second)
		defer cancel()
		if j.node.Logout(ctx) == nil {
			g.t.Error("logged out without a lock server")
		}
		time.Sleep(masterPeriod / 2) // between two looks for the master
	})
}
