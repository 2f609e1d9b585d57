//go:build e2e

package server_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// rebooting starts a server again some time after each power cut, as a machine does
// whose fence is a reboot, until the returned function is called.
func (w *world) rebooting(server string, after time.Duration) (stop func()) {
	end, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-end:
				return
			case <-time.After(after):
			}
			if w.Server(server) == nil {
				w.StartServer(server)
			}
		}
	}()
	return func() { close(end); <-done }
}

// TestServers_MachineThatTheQuorumNeedsIsNotFenced: one of three servers is shut
// down, and on the machine of another one a node fails. Fencing that machine would
// cost the quorum, without which the fence cannot be committed: the fence waits
// until the third server is back, and status says so.
func TestServers_MachineThatTheQuorumNeedsIsNotFenced(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		machine, away := w.others(w.Master())[0], w.others(w.Master())[1]
		node := w.boot("n1", func(c *client.Config) { c.Node, c.Machine = machine, machine }, bootID("boot-"+machine+"-0"))
		n2 := w.boot("n2")
		node.take("r", client.EX)
		if err := w.ShutdownServer(t.Context(), away, true); err != nil {
			t.Fatal(err)
		}
		x := n2.enqueue("r", client.EX)
		stop := w.rebooting(machine, 20*time.Second)
		defer stop()
		w.Node("n1").Kill()
		w.awaitState(machine, member.Expired, time.Minute)
		time.Sleep(10 * expiry)
		if calls := w.Power.Calls(); len(calls) > 0 || x.answered() {
			t.Fatalf("fences %+v, lock given away: %v", calls, x.answered())
		}
		const want = "without this machine the lock servers have no quorum"
		if said := strings.Join(w.status(w.Master()).GetWaitingFor(), "\n"); !strings.Contains(said, want) {
			t.Errorf("status: %s", said)
		}
		reply, err := w.admin(w.Master()).Fences(t.Context(), &gulmv1.FencesRequest{Node: machine})
		if err != nil || len(reply.GetNodes()) != 1 || !strings.Contains(reply.GetNodes()[0].GetWaitsFor(), want) {
			t.Errorf("ledger: %v, %v", reply, err)
		}
		w.StartServer(away)
		x.granted(2 * time.Minute)
		w.awaitState(machine, member.LoggedIn, 2*time.Minute)
		time.Sleep(10 * expiry)
		if calls := w.Power.Calls(); len(calls) != 1 || calls[0].Plan.Node != machine {
			t.Errorf("fences: %+v", calls)
		}
		w.Disk.Fenced("n1", node.node.Incarnation())
	})
}

// TestServers_QuorumLostDuringFence: the third server dies while the machine of the
// second is being fenced. That machine is back before the fence could be committed:
// its reboot is the proof, and it is not fenced again.
func TestServers_QuorumLostDuringFence(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		machine, other := w.others(w.Master())[0], w.others(w.Master())[1]
		node := w.boot("n1", func(c *client.Config) { c.Node, c.Machine = machine, machine }, bootID("boot-"+machine+"-0"))
		n2 := w.boot("n2")
		node.take("r", client.EX)
		x := n2.startLock("r", client.EX)
		w.Power.Set(machine, fencetest.Behaviour{Delay: 500 * time.Millisecond})
		w.logs.on(func(e entry) {
			if e.is("fence agent starts", "node="+machine) {
				go w.KillServer(other)
			}
		})
		stop := w.rebooting(machine, 20*time.Second)
		defer stop()
		w.Node("n1").Kill()
		x.granted(10 * time.Minute)
		w.awaitState(machine, member.LoggedIn, 5*time.Minute)
		time.Sleep(10 * expiry)
		if calls := w.Power.CallsFor(machine); len(calls) != 1 {
			t.Errorf("%s was fenced %d times", machine, len(calls))
		}
		w.Disk.Fenced("n1", node.node.Incarnation())
	})
}

// TestServers_MasterDiesDuringFence: the server that it was fencing keeps answering, and is needed for quorum. It counts again when the
// agent can no longer take effect, so the dead master can be fenced.
func TestServers_MasterDiesDuringFence(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		master, machine := w.Master(), w.others(w.Master())[0]
		w.boot("n1", func(c *client.Config) { c.Node, c.Machine = machine, machine }, bootID("boot-"+machine+"-0")).take("r", client.EX)
		w.Power.Set(machine, fencetest.Behaviour{Hang: true})
		w.Node("n1").Kill()
		w.awaitState(machine, member.Expired, time.Minute)
		time.Sleep(time.Second) // the agent starts
		w.PowerOffServer(master)
		time.Sleep(w.Config.Lock.FenceSettleTime)
		if calls := w.Power.CallsFor(master); len(calls) > 0 {
			t.Fatalf("%s is fenced while %s may still lose its power: %v", master, machine, calls)
		}
		w.awaitState(master, member.Fenced, 5*time.Minute)
	})
}

// TestServers_RestartOnAnExpiredMachineCountsForQuorum: its login is rejected, but it votes as it did before the restart.
func TestServers_RestartOnAnExpiredMachineCountsForQuorum(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		machine, dies := w.others(w.Master())[0], w.others(w.Master())[1]
		w.boot("n1", func(c *client.Config) { c.Node, c.Machine = machine, machine }, bootID("boot-"+machine+"-0")).take("r", client.EX)
		w.Power.Set(machine, fencetest.Behaviour{Fail: -1})
		w.Node("n1").Kill()
		w.awaitState(machine, member.Expired, time.Minute)
		w.TerminateServer(t.Context(), machine, false)
		w.StartServer(machine)
		time.Sleep(expiry)
		w.PowerOffServer(dies)
		w.awaitState(dies, member.Fenced, 5*time.Minute)
	})
}

// TestBreaker_PauseDuringFence: a pause that begins during a fence starts no further
// agent, not even of the next method in the same round.
func TestBreaker_PauseDuringFence(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		n1.take("r", client.EX)
		x := n2.enqueue("r", client.EX)
		admin := w.admin(w.Master())
		paused := make(chan struct{})
		w.logs.on(func(e entry) {
			if e.is("fence begins", "node=n1") && !isClosed(paused) {
				close(paused)
				go func() {
					if _, err := admin.PauseFencing(context.Background(), &gulmv1.PauseFencingRequest{Operator: "bob", Reason: "stop it"}); err != nil {
						t.Error(err)
					}
				}()
			}
		})
		w.Power.Set("n1", fencetest.Behaviour{Delay: time.Second, Fail: 1})
		w.Node("n1").Kill()
		<-paused
		time.Sleep(10 * expiry)
		if x.answered() {
			t.Fatal("fenced while paused")
		}
		started := len(w.logs.find("fence agent starts", "node=n1"))
		time.Sleep(10 * expiry)
		if more := len(w.logs.find("fence agent starts", "node=n1")); more != started || started > 1 {
			t.Errorf("%d agents were started, %d while paused", more, more-started)
		}
		if _, err := admin.ResumeFencing(t.Context(), &gulmv1.ResumeFencingRequest{Operator: "bob"}); err != nil {
			t.Fatal(err)
		}
		x.granted(2 * time.Minute)
	})
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// TestShutdown_countsOnNoServerThatIsAway: a server that was heard of a moment ago is not there if
// it has logged out, has just failed, or logs out at the same time. While nodes are logged in no
// shutdown takes the quorum away without --force.
func TestShutdown_countsOnNoServerThatIsAway(t *testing.T) {
	refused := func(t *testing.T, w *world, server string) {
		t.Helper()
		if _, err := w.admin(server).Shutdown(t.Context(), &gulmv1.ShutdownRequest{}); !is(err, gulmerr.ErrLastQuorum) {
			t.Errorf("shutdown of %s: %v", server, err)
		}
	}
	for name, goAway := range map[string]func(t *testing.T, w *world, server string){
		"logged out": func(t *testing.T, w *world, server string) {
			if err := w.ShutdownServer(t.Context(), server, false); err != nil {
				t.Fatal(err)
			}
		},
		"killed":   func(_ *testing.T, w *world, server string) { w.KillServer(server) },
		"no power": func(_ *testing.T, w *world, server string) { w.PowerOffServer(server) },
		"cut off":  func(_ *testing.T, w *world, server string) { w.Net.Partition([]string{server}, w.others(server)) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
				l := w.boot("n1").take("r", client.EX)
				standbys := w.others(w.Master())
				goAway(t, w, standbys[0])
				refused(t, w, standbys[1])
				refused(t, w, w.Master())
				time.Sleep(3 * expiry)
				if l.Valid() != nil {
					t.Error("the refused shutdown did harm")
				}
			})
		})
	}

	t.Run("at the same time", func(t *testing.T) {
		bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
			w.boot("n1")
			results := make(chan error)
			for _, s := range w.others(w.Master()) {
				admin := w.admin(s)
				go func() {
					_, err := admin.Shutdown(t.Context(), &gulmv1.ShutdownRequest{})
					results <- err
				}()
			}
			if a, b := <-results, <-results; (a == nil) == (b == nil) {
				t.Errorf("two shutdowns: %v; %v", a, b)
			}
		})
	})
}

// TestServers_twoMachinesAreNotCutOffTogether: nodes with locks fail on the machines of both
// standbys. One machine is fenced after the other has booted again, so the quorum is never lost.
func TestServers_twoMachinesAreNotCutOffTogether(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		master, machines := w.Master(), w.others(w.Master())
		for i, m := range machines {
			node := w.boot([]string{"n1", "n2"}[i], func(c *client.Config) { c.Node, c.Machine = m, m }, bootID("boot-"+m+"-0"))
			node.take("job of "+m, client.EX)
			w.Power.Set(m, fencetest.Behaviour{Delay: 2 * time.Second})
			defer w.rebooting(m, 20*time.Second)()
		}
		n3 := w.boot("n3")
		w.Node("n1").Kill()
		w.Node("n2").Kill()
		for _, m := range machines {
			n3.startLock("job of "+m, client.EX).granted(5 * time.Minute)
		}

		if w.Master() != master || len(w.logs.find("master")) != 1 {
			t.Errorf("the quorum was lost: masters %v", w.logs.find("master"))
		}
		for _, m := range machines {
			w.awaitState(m, member.LoggedIn, time.Minute)
			cuts := slices.DeleteFunc(w.Power.CallsFor(m), func(c fencetest.Call) bool { return !c.Cut })
			if len(cuts) != 1 {
				t.Errorf("%s was cut off %d times", m, len(cuts))
			}
		}
	})
}
