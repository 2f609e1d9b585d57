//go:build e2e

package server_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state/member"
)

const clientPort, raftPort = ":40040", ":40041"

// firewall blocks new and established connections from some hosts to an address.
func (w *world) firewall(from []string, address string, opts ...gulmtest.CutOption) {
	for _, host := range from {
		w.Net.BlockPort(host, address, opts...)
		w.Net.DropConnections(host, address, opts...)
	}
}

// deafen blocks a port of a server for all other servers and all nodes.
func (w *world) deafen(server, port string, opts ...gulmtest.CutOption) {
	w.firewall(append(w.others(server), w.NodeNames()...), server+port, opts...)
}

// deafServers returns the servers whose client port the master's status calls unreachable.
func (w *world) deafServers() (names []string) {
	for _, x := range w.status(w.Master()).GetWaits() {
		if x.GetKind() == string(diagnosis.KindClientPort) {
			names = append(names, x.GetServer())
		}
	}
	return names
}

// electionsDuring returns how many terms begin during an incident and two expiry times after it.
func (w *world) electionsDuring(incident func()) uint64 {
	before := w.Server(w.Master()).Status().Term
	incident()
	time.Sleep(2 * expiry)
	return w.Server(w.AwaitMaster(expiry)).Status().Term - before
}

// lockHolder boots a node that holds a lock.
func (w *world) lockHolder(name string) *user {
	u := w.boot(name)
	u.take(name, client.EX)
	time.Sleep(time.Second)
	return u
}

func (u *user) checkServed() {
	u.w.t.Helper()
	if lost := u.received(client.EventLost); len(lost) > 0 {
		u.w.t.Fatalf("%s has lost its locks: %v", u.name, lost)
	}
	_ = u.take("another", client.EX).Unlock()
}

func TestDeafMaster_HandsOver(t *testing.T) {
	for name, fault := range map[string]func(w *world, master string){
		"client port": func(w *world, m string) { w.deafen(m, clientPort) },
		"both ports":  func(w *world, m string) { w.deafen(m, clientPort); w.deafen(m, raftPort) },
		"rejected": func(w *world, m string) {
			w.deafen(m, clientPort, gulmtest.Reset)
			w.deafen(m, raftPort, gulmtest.Reset)
		},
		"the only standby of a node": func(w *world, m string) {
			only := w.others(m)[0]
			w.firewall([]string{only}, m+clientPort)
			for _, s := range w.others(only) {
				w.firewall([]string{"n1"}, s+clientPort)
			}
		},
	} {
		for _, servers := range []int{3, 5} {
			t.Run(fmt.Sprintf("%s/%d", name, servers), func(t *testing.T) {
				bubble(t, gulmtest.ClusterOptions{Servers: servers}, func(t *testing.T, w *world) {
					n1 := w.lockHolder("n1")
					for range 2 {
						master := w.Master()
						if n := w.electionsDuring(func() { fault(w, master) }); n != 1 || w.Master() == master {
							t.Fatalf("%d elections, from %s to %s", n, master, w.Master())
						}
						n1.checkServed()
						if name != "the only standby of a node" {
							w.Await(expiry, "the status to name "+master, func() bool { return slices.Equal(w.deafServers(), []string{master}) })
						}
						w.Net.UnblockPorts()
						time.Sleep(2 * expiry)
					}
					w.checkNoneExpired()
				})
			})
		}
	}
}

func TestDeafMaster_WithAnotherFailure(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, _ := w.lockHolder("n1"), w.lockHolder("n2")
		master := w.Master()
		w.PowerOffServer(w.others(master)[0])
		w.Node("n2").Kill()
		if n := w.electionsDuring(func() { w.deafen(master, clientPort) }); n != 1 {
			t.Errorf("%d elections", n)
		}
		n1.checkServed()
		w.awaitState("n2", member.Fenced, expiry)
	})
}

// Without a better server the master stays, and fences a dead node.
func TestDeafMaster_Stays(t *testing.T) {
	for name, c := range map[string]struct {
		fault  func(w *world, master string)
		tune   func(*replica.Config)
		serves bool
	}{
		"all deaf": {fault: func(w *world, _ string) {
			for _, s := range w.servers() {
				w.deafen(s, clientPort)
			}
		}},
		"no majority without it": {fault: func(w *world, m string) {
			w.PowerOffServer(w.others(m)[0])
			w.deafen(m, clientPort)
			w.deafen(m, raftPort)
		}},
		"no probes": {
			fault: func(w *world, m string) { w.deafen(m, clientPort) },
			tune:  func(c *replica.Config) { c.ProbeClientPort = nil },
		},
		"forgotten connections": {serves: true, fault: func(w *world, m string) { w.Net.DropConnections("n1", m+clientPort) }},
		"a standby cannot dial": {serves: true, fault: func(w *world, m string) {
			standby := w.others(m)[0]
			for _, s := range w.others(standby) {
				w.firewall([]string{standby}, s+clientPort, gulmtest.Reset)
				w.firewall([]string{standby}, s+raftPort, gulmtest.Reset)
			}
			w.firewall([]string{"n1"}, m+clientPort)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Tune: c.tune}, func(t *testing.T, w *world) {
				n1, _ := w.lockHolder("n1"), w.lockHolder("n2")
				w.Node("n2").Kill()
				if n := w.electionsDuring(func() { c.fault(w, w.Master()) }); n != 0 {
					t.Errorf("%d elections", n)
				}
				w.awaitState("n2", member.Fenced, time.Second)
				if c.serves {
					n1.checkServed()
				}
			})
		})
	}
}

func TestDeafStandby_IsNamedAndAvoided(t *testing.T) {
	for name, end := range map[string]func(w *world, master string){
		"crash":      func(w *world, m string) { w.KillServer(m) },
		"power loss": func(w *world, m string) { w.PowerOffServer(m) },
		"shutdown": func(w *world, m string) {
			if err := w.ShutdownServer(w.t.Context(), m, false); err != nil {
				w.t.Fatal(err)
			}
		},
	} {
		for i := range 2 {
			t.Run(fmt.Sprintf("%s/%d", name, i), func(t *testing.T) {
				bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
					n1, master := w.lockHolder("n1"), w.Master()
					deaf := w.others(master)[i]
					w.deafen(deaf, clientPort)
					w.Await(2*expiry, "the status to name "+deaf, func() bool { return slices.Equal(w.deafServers(), []string{deaf}) })
					if n := w.electionsDuring(func() { end(w, master) }); n != 1 || w.Master() == deaf {
						t.Errorf("%d elections, won by %s; %s is deaf", n, w.Master(), deaf)
					}
					n1.checkServed()
					w.Net.UnblockPorts()
					w.Await(expiry, "a clean status", func() bool { return len(w.deafServers()) == 0 })
				})
			})
		}
	}
}

// A master whose own machine is to be fenced keeps its role until a standby is reachable.
func TestDeafStandby_IsNoLastResort(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{FenceServers: true}, func(t *testing.T, w *world) {
		master := w.Master()
		for _, s := range w.others(master) {
			w.deafen(s, clientPort)
		}
		time.Sleep(2 * expiry)
		if n := w.electionsDuring(func() {
			if _, err := w.admin(master).ForceExpire(t.Context(), &gulmv1.ForceExpireRequest{Node: master, Operator: "bob", Reason: "test"}); err != nil {
				t.Fatal(err)
			}
		}); n != 0 {
			t.Errorf("%d elections", n)
		}
		w.Net.UnblockPorts()
		w.Await(time.Minute, "the handover", func() bool { return w.Master() != master && w.Master() != "" })
	})
}

// A deaf server has to win if only it has all entries.
func TestDeafStandby_WinsAndHandsOver(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, master := w.lockHolder("n1"), w.Master()
		deaf, behind := w.others(master)[0], w.others(master)[1]
		w.deafen(deaf, clientPort)
		time.Sleep(expiry)
		w.Net.CutOneWay(master, behind)
		n1.take("newest", client.EX)
		if n := w.electionsDuring(func() { w.PowerOffServer(master) }); n != 2 || w.Master() != behind {
			t.Errorf("%d elections, won by %s; %s is deaf", n, w.Master(), deaf)
		}
		w.checkNoneExpired()
	})
}
