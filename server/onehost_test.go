//go:build e2e

package server_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

const neverMigrated = `never_migrated = "yes"`

// guests returns the options for virtual machines with one fence device, and the number of times that it has started a guest.
func guests(device gulmtest.Device, isDeclared bool) (gulmtest.ClusterOptions, *atomic.Int32) {
	starts := new(atomic.Int32)
	opt := gulmtest.ClusterOptions{Virtual: true, Fencing: &gulmtest.Fencing{
		Methods: []gulmtest.Device{device},
		OnSwitch: func(_ string, on bool) {
			if on {
				starts.Add(1)
			}
		},
	}}
	if !isDeclared {
		opt.Rewrite = func(text []byte) []byte { return bytes.ReplaceAll(text, []byte(neverMigrated), nil) }
	}
	return opt, starts
}

// besideServer lets the node daemon of a lock server's machine have connections of its own.
func (w *world) besideServer(name string) func(*client.Config) {
	return func(c *client.Config) { c.Dialer = w.Dialer(name + "-node") }
}

// bootAndLock boots a node, and counts the grant of a lock. It does not wait for the login.
func (w *world) bootAndLock(name, resource string, granted *atomic.Int32) {
	w.Node(name).Boot(func(ctx context.Context, boot *gulmtest.Boot) {
		n, err := boot.Dial(ctx, w.besideServer(name))
		if err != nil {
			return
		}
		space, err := n.Join(ctx, "fs", client.JoinOptions{})
		if err != nil {
			return
		}
		if _, err := space.Lock(ctx, resource, client.EX); err == nil {
			granted.Add(1)
			<-ctx.Done()
		}
	})
}

// This is the manual's setup for virtual machines: three guests that are lock servers and nodes, with allowed_misses = 9. n1 is one more node.
func TestOneHost_GrantsResumeAfterAPowerFailureWithOneGuestOff(t *testing.T) {
	for name, c := range map[string]struct {
		device          gulmtest.Device
		declared, waits bool
	}{
		"manager of all hosts": {device: gulmtest.Cloud},
		"libvirt, declared":    {device: gulmtest.Hypervisor, declared: true},
		"libvirt":              {device: gulmtest.Hypervisor, waits: true},
	} {
		t.Run(name, func(t *testing.T) {
			opt, starts := guests(c.device, c.declared)
			opt.Combined, opt.FenceServers, opt.AllowedMisses, opt.Nodes = true, true, 9, 1
			bubble(t, opt, func(t *testing.T, w *world) {
				w.awaitServers()
				for _, s := range w.NodeNames() {
					w.boot(s, w.besideServer(s)).take(s, client.EX)
				}
				time.Sleep(2 * firstRehearse)
				if said := fmt.Sprint(w.Diagnose().Notices()); strings.Contains(said, fence.OneHostRemedy) != c.waits {
					t.Errorf("before the failure, status says %s", said)
				}

				w.cutAllPower()
				w.StartServer("lk1")
				w.StartServer("lk2")
				w.AwaitMaster(time.Minute)
				var granted atomic.Int32
				w.bootAndLock("lk1", "lk3", &granted)
				w.bootAndLock("lk2", "free", &granted)
				w.bootAndLock("n1", "n1", &granted)
				if c.waits {
					time.Sleep(startDelay + time.Minute)
					if said := fmt.Sprint(w.Diagnose().Problems(time.Now())); !strings.Contains(said, "on any host") || !strings.Contains(said, neverMigrated) {
						t.Errorf("after the failure, status says %s", said)
					}
					if w.member("lk3").State != member.Expired || starts.Load() > 0 {
						t.Fatalf("lk3 is %v after %d starts", w.member("lk3").State, starts.Load())
					}
					w.configure("agent =", neverMigrated+" agent =")
				}
				for end := time.Now().Add(startDelay + time.Minute); granted.Load() < 3; time.Sleep(time.Second) {
					if time.Now().After(end) {
						t.Fatalf("%d of 3 locks are granted; status says %v", granted.Load(), w.Diagnose().Problems(time.Now()))
					}
				}
			})
		})
	}
}

// The host cannot start the guest after its fence. Meanwhile it may be started on another one.
func TestOneHost_GuestIsNotStartedAfterItHasLoggedIn(t *testing.T) {
	for _, isElsewhere := range []bool{false, true} {
		opt, starts := guests(gulmtest.Hypervisor, false)
		bubble(t, opt, func(t *testing.T, w *world) {
			n1, n2 := w.boot("n1"), w.boot("n2")
			n1.take("r", client.EX)
			x := n2.enqueue("r", client.EX)
			w.Power.Set("n1", fencetest.Behaviour{OnFails: true})
			w.disconnect("n1")
			x.granted(time.Minute)
			time.Sleep(time.Minute)

			if isElsewhere {
				w.Power.Set("n1", fencetest.Behaviour{OnFails: true, Power: fence.PowerOff})
				w.Net.HealAll()
				w.dialOn("n1")
				w.awaitState("n1", member.LoggedIn, 5*time.Minute)
				time.Sleep(time.Minute) // a running on ends
				w.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerOff})
			} else {
				w.Power.Set("n1", fencetest.Behaviour{})
			}
			w.Await(10*time.Minute, "the end of the power-on", func() bool { return len(w.member("n1").Ledger.PowerOn.Owed) == 0 })
			if (starts.Load() == 0) != isElsewhere {
				t.Errorf("runs elsewhere: %v, started %d times", isElsewhere, starts.Load())
			}
		})
	}
}
