//go:build e2e

package server_test

import (
	"fmt"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// TestForward_IdleNodeFindsAnotherPath: a node that only sends heartbeats loses its path to the master, and later the path through
// its standby. It finds the next one before its locks are in jeopardy.
func TestForward_IdleNodeFindsAnotherPath(t *testing.T) {
	cutFromMaster := func(w *world) { w.Net.Partition([]string{"n1"}, []string{w.Master()}) }
	logins := map[string]func(*world){"direct login": func(*world) {}, "forwarded login": cutFromMaster}
	faults := map[string]func(w *world, standby string){
		"silent standby":   func(w *world, standby string) { w.Net.Partition([]string{standby}, []string{"n1"}) },
		"isolated standby": func(w *world, standby string) { w.Net.Partition([]string{standby}, w.others(standby)) },
	}
	for _, opt := range []gulmtest.ClusterOptions{{Servers: 3}, {Servers: 5}, {Servers: 3, TwoNetworks: true}, {Servers: 5, TwoNetworks: true}} {
		for login, beforeLogin := range logins {
			for fault, fail := range faults {
				t.Run(fmt.Sprintf("%d servers/two networks %t/%s/%s", opt.Servers, opt.TwoNetworks, login, fault), func(t *testing.T) {
					bubble(t, opt, func(t *testing.T, w *world) {
						beforeLogin(w)
						n1 := w.boot("n1")
						n1.take("held", client.EX)
						time.Sleep(expiry / 2)
						nextStandby := func(previous string) string {
							time.Sleep(expiry)
							standby := w.forwardedBy("n1")
							if events := n1.received(client.EventJeopardy); standby == "" || standby == previous || len(events) > 0 {
								t.Fatalf("forwarded by %q after %q; lost: %v, jeopardy: %v", standby, previous, n1.received(client.EventLost), events)
							}
							return standby
						}
						cutFromMaster(w)
						first := nextStandby("")
						fail(w, first)
						nextStandby(first)
						w.checkNoneExpired()
					})
				})
			}
		}
	}
}

// TestForward_AvoidsStandbyWithTheSameFault: a node loses its link to the master together with some standbys, as on a shared machine or
// switch. Those still name the master, and may even hear it.
func TestForward_AvoidsStandbyWithTheSameFault(t *testing.T) {
	cuts := map[string]func(w *world, host, master string){
		"to the master":   func(w *world, host, master string) { w.Net.CutOneWay(host, master) },
		"from the master": func(w *world, host, master string) { w.Net.CutOneWay(master, host) },
		"client port": func(w *world, host, master string) {
			w.Net.BlockPort(host, master+":40040")
			w.Net.DropConnections(host, master+":40040")
		},
	}
	for _, servers := range []int{3, 5} {
		for name, cut := range cuts {
			t.Run(fmt.Sprintf("%d servers/%s", servers, name), func(t *testing.T) {
				bubble(t, gulmtest.ClusterOptions{Servers: servers, Nodes: 8}, func(t *testing.T, w *world) {
					var nodes []*user
					for _, name := range w.NodeNames() { // each at another time between two heartbeats
						nodes = append(nodes, w.boot(name))
						time.Sleep(expiry / 36)
					}
					master := w.Master()
					for _, host := range append(w.NodeNames(), w.others(master)[:servers/2]...) {
						cut(w, host, master)
					}
					time.Sleep(2 * expiry)
					for i, n := range nodes {
						if events := n.received(client.EventJeopardy); len(events) > 0 {
							t.Errorf("the locks of n%d were in jeopardy: %v", i+1, events[0].Err)
						}
					}
					w.checkNoneExpired()
				})
			})
		}
	}
}

// TestBlockedMaster_HandsOverForTheApplicationsOfANode: the master still hears a node daemon, whose applications need another connection.
func TestBlockedMaster_HandsOverForTheApplicationsOfANode(t *testing.T) {
	for _, blocked := range []string{"master", "node", "nothing"} {
		t.Run(blocked, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
				n1, master := w.boot("n1"), w.Master()
				if host, found := map[string]string{"master": master, "node": "n1"}[blocked]; found {
					w.Net.BlockNewConnections(host)
				}
				time.Sleep(4 * expiry)
				if w.Master() != master {
					t.Fatal("the master has changed although it served everyone")
				}
				conn, err := client.Internal().Machine(n1.node).Connect(n1.node.Master())
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				conn.Connect()
				time.Sleep(4 * expiry)
				if changed := w.Master() != master; changed != (blocked == "master") {
					t.Errorf("the master was %s, and is %s", master, w.Master())
				}
				w.checkNoneExpired()
			})
		})
	}
}

// TestForward_NoDetourToASlowMaster: each change of streams loses heartbeats, for which a slow link leaves no time.
func TestForward_NoDetourToASlowMaster(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1")
		for range 6 { // from the second time on, the standbys have connections
			w.Net.SetRoundTrip(expiry/6, w.Master())
			time.Sleep(expiry / 2)
			w.Net.SetRoundTrip(0, w.Master())
			time.Sleep(2 * expiry)
		}
		if detours := w.logs.find("master does not answer, a standby forwards the stream to it"); len(detours) > 0 {
			t.Errorf("the stream was forwarded %d times", len(detours))
		}
	})
}

// TestForward_OnlyADistantStandbyIsLeft: its check of the master times out, although the node's own latency has been low.
func TestForward_OnlyADistantStandbyIsLeft(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{HeartbeatRate: 10 * time.Second}, func(t *testing.T, w *world) {
		n1, master := w.boot("n1"), w.Master()
		distant := w.others(master)[0]
		w.Net.SetDelay(distant, master, 600*time.Millisecond, 0)
		time.Sleep(time.Minute)
		w.onlyReaches("n1", distant)
		time.Sleep(time.Minute)
		if events := n1.received(client.EventLost); len(events) > 0 {
			t.Errorf("the locks were lost: %v", events)
		}
	})
}

// TestForward_DistantStandbyPreventsTheExpiry: with the default expiry time the node takes that standby too late for its
// applications, since it cannot tell a cut from a master that has become slow. It must still be in time for the master.
func TestForward_DistantStandbyPreventsTheExpiry(t *testing.T) {
	for _, roundTrip := range []time.Duration{expiry / 20, expiry / 10, expiry / 6} {
		for _, phase := range []time.Duration{0, expiry / 12, expiry / 6} {
			t.Run(fmt.Sprint(roundTrip, "/", phase), func(t *testing.T) {
				bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
					w.boot("n1")
					master := w.Master()
					distant := w.others(master)[0]
					w.Net.SetDelay(distant, master, roundTrip/2, 0)
					w.Net.SetDelay(master, distant, roundTrip/2, 0)
					time.Sleep(2*expiry + phase)
					w.onlyReaches("n1", distant)
					time.Sleep(3 * expiry)
					w.checkNoneExpired()
				})
			})
		}
	}
}

// TestForward_DistantStandby: no standby gets an answer of the master as quickly as a search needs it.
func TestForward_DistantStandby(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{HeartbeatRate: 10 * time.Second}, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		w.Net.SetRoundTrip(600*time.Millisecond, w.Master())
		time.Sleep(time.Minute)
		w.Net.Partition([]string{"n1"}, []string{w.Master()})
		time.Sleep(time.Minute)
		if events := n1.received(client.EventJeopardy); len(events) > 0 {
			t.Errorf("the locks were in jeopardy: %v", events)
		}
	})
}

// TestBlockedMaster_RepeatsNoFailedHandover: its successor cannot ask it for a vote, and the third server has none after its
// reboot. The master cannot know that, but each attempt interrupts the nodes that it still serves.
func TestBlockedMaster_RepeatsNoFailedHandover(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, master := w.boot("n1"), w.Master()
		third := w.others(master)[0]
		time.Sleep(expiry)
		w.Net.BlockNewConnections(master)
		w.PowerOffServer(third)
		w.StartServer(third)
		conn, err := client.Internal().Machine(n1.node).Connect(n1.node.Master())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.Connect()
		time.Sleep(8 * expiry)
		if attempts := w.logs.find("master is unreachable and hands over"); len(attempts) > 1 {
			t.Errorf("%d attempts", len(attempts))
		}
		if lost := n1.received(client.EventLost); w.Master() != master || len(lost) > 0 {
			t.Errorf("the master was %s, and is %q; lost locks: %v", master, w.Master(), lost)
		}
		w.checkNoneExpired()
	})
}

// TestBlockedMaster_HandsOverWithTheVoteOfAServerThatItMisses: its successor cannot ask it for a vote, so the third server decides.
func TestBlockedMaster_HandsOverWithTheVoteOfAServerThatItMisses(t *testing.T) {
	for _, runs := range []bool{true, false} {
		bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
			n1, master := w.boot("n1"), w.Master()
			third := w.others(master)[0]
			time.Sleep(expiry)
			w.Net.BlockNewConnections(master)
			if w.KillServer(third); runs {
				w.StartServer(third)
			}
			time.Sleep(4 * expiry)
			conn, err := client.Internal().Machine(n1.node).Connect(n1.node.Master())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			conn.Connect()
			time.Sleep(4 * expiry)
			if lost := n1.received(client.EventLost); (w.Master() != master) != runs || len(lost) > 0 {
				t.Errorf("the third server runs: %t; the master was %s, and is %s; lost locks: %v", runs, master, w.Master(), lost)
			}
		})
	}
}
