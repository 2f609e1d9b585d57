//go:build e2e

package server_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// kernels are members of a lockspace that reach the lock servers, and not always each other.
type kernels struct {
	w *world
	// idle: no kernel has sent anything to one that does not answer.
	idle bool
	// partly: members that are silent to each other still answer on another address.
	partly bool
	// assigning is a node whose kernel does not know the slots of the others.
	assigning string
	// listing: no member confirms a list. Guarded by mu.
	listing bool
	// space is the name of the lockspace.
	space string

	mu    sync.Mutex
	since map[[2]string]time.Time // from which moment a node does not answer another one
	ready map[string]machine.View // the newest view that became ready, by node
}

// mountAll boots nodes that are members of one lockspace. Each says twice in a second which others are silent.
func (w *world) mountAll(count int) *kernels {
	k := &kernels{w: w, since: map[[2]string]time.Time{}, ready: map[string]machine.View{}}
	for _, u := range w.bootAll(count) {
		k.space = u.Name()
		err := client.Internal().Kernel(u.Lockspace).EnterViews(w.t.Context(), func(v machine.View) {
			k.mu.Lock()
			if v.Phase == machine.ViewReady {
				k.ready[u.name] = v
			}
			confirms := v.Phase != machine.ViewReady && (v.Phase != machine.ViewListing || !k.listing)
			k.mu.Unlock()
			if confirms {
				_ = client.Internal().Kernel(u.Lockspace).ConfirmView(w.t.Context(), v, machine.NoJournal) // it may be expired
			}
		})
		if err != nil {
			w.t.Fatal(err)
		}
		go func() {
			for {
				client.Internal().Machine(u.node).Kernel().ShowSilentPeers(k.silent(u.name))
				select {
				case <-time.After(500 * time.Millisecond):
				case <-w.t.Context().Done():
					return
				}
			}
		}()
	}
	k.await(count)
	return k
}

func (k *kernels) silent(from string) (peers []machine.SilentPeer) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, m := range k.ready[from].Members {
		if since, silent := k.since[[2]string{from, m.Node}]; silent {
			duration := time.Since(since)
			if k.partly {
				duration = 0
			}
			peers = append(peers, machine.SilentPeer{
				Number: m.Number, Incarnation: m.Incarnation, Silent: duration, Addresses: []string{"addr-" + m.Node}, Awaited: !k.idle,
				SlotUnknown: from == k.assigning,
			})
		} else if from == k.assigning && m.Node != from {
			peers = append(peers, machine.SilentPeer{Number: m.Number, Incarnation: m.Incarnation, SlotUnknown: true})
		}
	}
	return peers
}

// cut makes nodes silent to each other.
func (k *kernels) cut(a, b string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.since[[2]string{a, b}], k.since[[2]string{b, a}] = time.Now(), time.Now()
}

func (k *kernels) heal() {
	k.mu.Lock()
	defer k.mu.Unlock()
	clear(k.since)
}

// await waits until n1 is in a view with that many members.
func (k *kernels) await(count int) {
	k.w.t.Helper()
	k.w.Await(time.Minute, "a view", func() bool {
		k.mu.Lock()
		defer k.mu.Unlock()
		return len(k.ready["n1"].Members) == count
	})
}

// waits returns what the master says of the network.
func (k *kernels) waits() string {
	all := k.w.status(k.w.Master()).GetWaitingFor()
	return strings.Join(slices.DeleteFunc(all, func(s string) bool { return !strings.HasPrefix(s, "network of lockspace") }), "\n")
}

// TestUnreachable_OneIsFenced: two of three members do not reach each other, and both reach the lock servers. The
// one with the higher number is fenced after an expiry time, and the others go on.
func TestUnreachable_OneIsFenced(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		k := w.mountAll(3)
		time.Sleep(2 * expiry)
		if waits := w.status(w.Master()).GetWaitingFor(); len(waits) > 0 {
			t.Errorf("with all members ready the cluster waits for %q", waits)
		}
		began := time.Now()
		k.cut("n1", "n2")
		time.Sleep(expiry / 2)
		if text := k.waits(); !strings.Contains(text, "nodes n1 and n2 do not reach each other on addr-n1 and addr-n2") {
			t.Errorf("status: %q", text)
		}
		w.awaitState("n2", member.Fenced, time.Minute)
		if took := w.expiredAt("n2").Sub(began); took < expiry || took > expiry+3*time.Second {
			t.Errorf("expired after %v", took)
		}
		if why := w.member("n2").Fence.Reason; !strings.Contains(why, "smallest group") || !strings.Contains(why, "n1 and n2 do not reach each other") {
			t.Errorf("reason: %q", why)
		}
		k.await(2)
		time.Sleep(3 * expiry)
		if fenced := w.logs.find("node expired"); len(fenced) != 1 || k.waits() != "" {
			t.Errorf("%d nodes expired, status %q", len(fenced), k.waits())
		}
	})
}

// TestUnreachable_NetworkAtFault: no member reaches another one. None is fenced, also not by the next master, and work
// goes on when the network is back.
func TestUnreachable_NetworkAtFault(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		k := w.mountAll(3)
		time.Sleep(2 * expiry)
		k.cut("n1", "n2")
		time.Sleep(time.Second) // a switch may die slowly
		k.cut("n1", "n3")
		k.cut("n2", "n3")
		time.Sleep(3 * expiry)
		if text := k.waits(); strings.Count(text, "do not reach each other") != 3 || !strings.Contains(text, "more than half") {
			t.Errorf("status: %q", text)
		}
		w.KillServer(w.Master())
		w.AwaitMaster(time.Minute)
		time.Sleep(3 * expiry)
		k.heal()
		time.Sleep(expiry)
		if text := k.waits(); text != "" {
			t.Errorf("status: %q", text)
		}
		for _, n := range []string{"n1", "n2", "n3"} {
			if s := w.member(n).State; s != member.LoggedIn {
				t.Errorf("node %s is %v", n, s)
			}
		}
	})
}

// TestUnreachable_NotFenced: what is no proof of a cut network, or does no harm, costs no machine.
func TestUnreachable_NotFenced(t *testing.T) {
	for name, c := range map[string]struct {
		disturb func(*kernels)
		want    string
	}{
		"only one says so": {func(k *kernels) {
			k.cut("n1", "n2")
			k.mu.Lock()
			defer k.mu.Unlock()
			delete(k.since, [2]string{"n1", "n2"})
		}, "node n1 does not answer node n2 on addr-n1 for"},
		"kernels do not need it": {func(k *kernels) {
			k.idle = true
			k.cut("n1", "n2")
		}, "kernel's DLM does not need the network now"},
		"heals in time": {func(k *kernels) {
			k.cut("n1", "n2")
			time.Sleep(expiry - time.Second)
			k.heal()
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
				k := w.mountAll(2)
				time.Sleep(2 * expiry)
				c.disturb(k)
				time.Sleep(3 * expiry)
				w.checkNoneExpired()
				if text := k.waits(); !strings.Contains(text, c.want) || (text == "") != (c.want == "") {
					t.Errorf("status: %q", text)
				}
			})
		})
	}
}

// TestUnreachable_OneSided: one member's report is enough if a view waits for the path, and only then.
func TestUnreachable_OneSided(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		k := w.mountAll(3)
		k.mu.Lock()
		k.listing, k.idle, k.since[[2]string{"n1", "n2"}] = true, true, time.Now()
		k.mu.Unlock()
		w.Node("n3").Kill()
		w.awaitState("n3", member.Fenced, time.Minute)
		time.Sleep(3 * expiry)
		if s := w.member("n2").State; s != member.LoggedIn {
			t.Errorf("n2 is %v because of lost pings", s)
		}
		k.mu.Lock()
		k.idle = false
		k.mu.Unlock()
		w.awaitState("n2", member.Fenced, time.Minute)
		if s := w.member("n1").State; s != member.LoggedIn {
			t.Errorf("n1 is %v", s)
		}
	})
}

// TestUnreachable_SlotsUnknown: the path between n1 and n2 breaks while a kernel assigns slots. n2 is fenced only if no other
// node has to follow it.
func TestUnreachable_SlotsUnknown(t *testing.T) {
	for _, assigning := range []string{"n1", "n3"} {
		t.Run(assigning, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
				k := w.mountAll(3)
				assign := func(node string) {
					k.mu.Lock()
					defer k.mu.Unlock()
					k.assigning = node
				}
				assign(assigning)
				time.Sleep(2 * expiry)
				if text := k.waits(); text != "" {
					t.Errorf("status without a broken path: %q", text)
				}
				k.cut("n1", "n2")
				time.Sleep(3 * expiry)
				assign("") // its daemon is restarted
				time.Sleep(expiry / 6)
				assign(assigning)
				time.Sleep(expiry)
				w.checkNoneExpired()
				if text := k.waits(); !strings.Contains(text, "node "+assigning+" is assigning journals") {
					t.Errorf("status: %q", text)
				}
				assign("n2")
				w.awaitState("n2", member.Fenced, time.Minute)
			})
		})
	}
}

// TestUnreachable_NewMaster: a new master gives the members a full expiry time.
func TestUnreachable_NewMaster(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		k := w.mountAll(2)
		time.Sleep(2 * expiry)
		k.cut("n1", "n2")
		time.Sleep(expiry - time.Second)
		w.KillServer(w.Master())
		w.AwaitMaster(time.Minute)
		began := time.Now()
		w.awaitState("n2", member.Fenced, time.Minute)
		if took := w.expiredAt("n2").Sub(began); took < expiry-time.Second {
			t.Errorf("the new master expired it after %v", took)
		}
	})
}

// TestUnreachable_DeadNode: a node that has died is expired for its silence, not the one that misses it.
func TestUnreachable_DeadNode(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		k := w.mountAll(2)
		time.Sleep(2 * expiry)
		k.cut("n1", "n2")
		w.Node("n1").Kill()
		w.awaitState("n1", member.Fenced, time.Minute)
		time.Sleep(3 * expiry)
		if s := w.member("n2").State; s != member.LoggedIn {
			t.Errorf("n2 is %v", s)
		}
	})
}

// TestUnreachable_OneNetwork: members that still reach each other on another address are named, and none is fenced.
func TestUnreachable_OneNetwork(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		k := w.mountAll(2)
		k.partly = true
		k.cut("n1", "n2")
		time.Sleep(3 * expiry)
		if text := k.waits(); !strings.Contains(text, "node n2 does not answer node n1 on addr-n2, but on another address") {
			t.Errorf("status: %q", text)
		}
		if logged := w.logs.find("members of a kernel lockspace reach each other on some of their addresses only"); len(logged) != 1 || len(w.logs.find("node expired")) > 0 {
			t.Errorf("%d lines in the log, or a node has expired", len(logged))
		}
	})
}

// TestConfigure_Protocol: while kernels use their DLM, no configuration gives it another protocol.
func TestConfigure_Protocol(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		k := w.mountAll(2)
		second := w.edited(`eth0 = "127.0.2.3"`, `eth0 = "127.0.2.3" eth1 = "127.1.2.3"`)
		if _, err := w.apply(second); err == nil || !strings.Contains(err.Error(), "kernels use the current one for "+k.space+": unmount these") {
			t.Errorf("another protocol for mounted file systems: %v", err)
		}
	})
}
