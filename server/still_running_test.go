//go:build e2e

package server_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// joinAndReturn lets a node join a lockspace, and log in again whenever its session ends, as a node daemon does.
func (w *world) joinAndReturn(node string) {
	holds := make(chan error, 1)
	w.Node(node).Boot(func(ctx context.Context, boot *gulmtest.Boot) {
		n, err := boot.Dial(ctx)
		if err == nil {
			_, err = n.Join(ctx, "fs", client.JoinOptions{})
		}
		if holds <- err; err == nil {
			<-n.Lost()
			_, _ = boot.Dial(ctx) // it is rejected, or ends with the boot
		}
	})
	w.must(<-holds)
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func TestFence_FailsIfTheMachineIsHeardAfterwards(t *testing.T) {
	for name, c := range map[string]struct {
		opt gulmtest.ClusterOptions
		// fail returns the machine, which has failed but can be heard.
		fail func(w *world) string
	}{
		"node": {fail: func(w *world) string {
			w.joinAndReturn("n1")
			w.must(w.ForceExpire("n1"))
			return "n1"
		}},
		"lock server":                 {opt: gulmtest.ClusterOptions{Combined: true, FenceServers: true}, fail: (*world).hangBesideServer},
		"lock server without a login": {opt: gulmtest.ClusterOptions{Combined: true}, fail: (*world).hangBesideServer},
	} {
		for _, lies := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				bubble(t, c.opt, func(t *testing.T, w *world) {
					for _, n := range w.NodeNames() {
						w.Power.Set(n, fencetest.Behaviour{Lie: lies})
					}
					machine := c.fail(w)
					time.Sleep(10 * expiry)
					n := w.member(machine)
					if fenced := n.Fence.State == member.FenceSucceeded; fenced == lies {
						t.Fatalf("device lies: %v; ledger: %+v", lies, n.Fence)
					}
					if !lies {
						return
					}
					if last := n.Fence.Attempts[len(n.Fence.Attempts)-1]; !strings.Contains(last.Output, "kept running") {
						t.Errorf("last attempt: %+v", last)
					}

					// Now it is cut off too, and its silence would confirm the same method.
					w.Node(machine).Kill()
					if w.Server(machine) != nil {
						w.KillServer(machine)
					} else {
						w.KillServer(w.Master())
					}
					time.Sleep(20 * expiry)
					if n := w.member(machine); n.State != member.Expired {
						t.Fatalf("the refuted method has counted: %+v", n.Fence)
					}

					w.Power.Set(machine, fencetest.Behaviour{})
					w.change(func(s ccs.Source) (ccs.Source, error) {
						s.Nodes = []byte(strings.Replace(string(s.Nodes), `port = "`+machine+`"`, `port = "corrected"`, 1))
						return s, nil
					})
					w.awaitState(machine, member.Fenced, 2*time.Minute)
				})
			})
		}
	}
}

// hangBesideServer lets the node on a standby's machine fall silent with a lock, and returns that machine.
func (w *world) hangBesideServer() string {
	machine := w.others(w.Master())[0]
	w.boot(machine, func(c *client.Config) { c.Dialer = w.Dialer(machine + "-node") }).take("r", client.EX)
	w.Net.Partition([]string{machine + "-node"}, w.servers())
	return machine
}

func TestFence_FabricAndAcknowledgementNeedNoSilence(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Proves: "access"}, func(t *testing.T, w *world) {
		w.Power.Set("n1", fencetest.Behaviour{Lie: true, Access: true})
		w.joinAndReturn("n1")
		w.must(w.ForceExpire("n1"))
		w.Await(time.Second, "the fence", func() bool { return w.member("n1").Fence.State == member.FenceSucceeded })
	})
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.Power.Set("n1", fencetest.Behaviour{Lie: true})
		w.joinAndReturn("n1")
		w.must(w.ForceExpire("n1"))
		time.Sleep(2 * expiry)
		w.must(w.acknowledgeAs("n1"))
		if n := w.member("n1"); n.Fence.State != member.FenceAcknowledged {
			t.Errorf("ledger: %+v", n.Fence)
		}
	})
}

// A machine that resets itself may be back before its method has ended.
func TestFence_NextBootIsNoEvidence(t *testing.T) {
	opt := gulmtest.ClusterOptions{Combined: true, FenceServers: true, Virtual: true}
	bubble(t, opt, func(t *testing.T, w *world) {
		machine := w.hangBesideServer()
		w.Power.Set(machine, fencetest.Behaviour{Lie: true, Delay: 3 * expiry})
		w.awaitState(machine, member.Expired, time.Minute)
		w.Node(machine).Kill()
		w.PowerOffServer(machine)
		w.StartServer(machine)
		w.Await(time.Minute, "the fence", func() bool { return w.member(machine).Fence.State == member.FenceSucceeded })
		if calls := w.Power.CallsFor(machine); len(calls) != 1 {
			t.Errorf("%d rounds", len(calls))
		}
	})
}
