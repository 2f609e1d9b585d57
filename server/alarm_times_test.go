//go:build e2e

package server_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
)

// These tests have the times of "Connection tests" in networking.md. Their faults begin when the tests have become rare.

// calmPhases are times after the start. They are spread over the pause between two probes of servers that have found no fault.
var calmPhases = []time.Duration{20 * time.Second, 22 * time.Second, 24 * time.Second}

func TestAlarmTime_ServerThatAcceptsNoConnections(t *testing.T) {
	for _, phase := range calmPhases {
		for i, role := range []string{"master", "standby"} {
			t.Run(fmt.Sprint(role, " after ", phase), func(t *testing.T) {
				bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
					time.Sleep(phase)
					server := slices.Insert(w.others(w.Master()), 0, w.Master())[i]
					w.Net.BlockNewConnections(server)
					time.Sleep(15 * time.Second)
					w.checkHeadline(diagnosis.KindClientPort, diagnosis.Warning)
				})
			})
		}
	}
}

func TestAlarmTime_StandbysThatDoNotReachEachOther(t *testing.T) {
	for _, phase := range calmPhases {
		bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
			time.Sleep(phase)
			standbys := w.others(w.Master())
			w.firewall(standbys[:1], standbys[1]+clientPort)
			w.Await(30*time.Second, "the status to name "+standbys[1], func() bool { return slices.Contains(w.deafServers(), standbys[1]) })
		})
	}
}

// A node that the fault harms does not wait for the next probe.
func TestAlarmTime_DelaysNoHandover(t *testing.T) {
	for name, fault := range map[string]func(w *world, master string){
		"deaf master": func(w *world, m string) { w.deafen(m, clientPort) },
		"a crash before a deaf standby is noticed": func(w *world, m string) {
			w.deafen(w.others(m)[0], clientPort)
			w.KillServer(m)
		},
	} {
		for _, phase := range calmPhases {
			t.Run(fmt.Sprint(name, " after ", phase), func(t *testing.T) {
				bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
					n1 := w.lockHolder("n1")
					time.Sleep(phase)
					fault(w, w.Master())
					time.Sleep(2 * expiry)
					n1.checkServed()
					w.checkNoneExpired()
				})
			})
		}
	}
}

func TestAlarmTime_NodeOfALargeCluster(t *testing.T) {
	const machines, servers = 90, 3
	bubble(t, gulmtest.ClusterOptions{Nodes: machines - servers}, func(t *testing.T, w *world) {
		var dials atomic.Int32
		w.boot("n1", func(c *client.Config) {
			dial := c.Dialer
			c.Dialer = func(ctx context.Context, address string) (net.Conn, error) {
				dials.Add(1)
				return dial(ctx, address)
			}
		})
		time.Sleep(11 * time.Second) // the first test
		dials.Store(0)
		if time.Sleep(50 * time.Second); dials.Load() > 0 {
			t.Errorf("%d new connections within 50 s of a test", dials.Load())
		}
		w.Net.BlockNewConnections("n1")
		time.Sleep(machines*time.Second*4/3 + 20*time.Second - 50*time.Second)
		w.checkShown(diagnosis.KindCannotConnect, diagnosis.Warning)
	})
}
