//go:build e2e

package server_test

import (
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// besideServer runs a test with a node on the machine of a lock server.
func besideServer(t *testing.T, isMaster bool, test func(w *world, machine string, logOut func())) {
	t.Helper()
	bubble(t, gulmtest.ClusterOptions{Combined: true, FenceServers: true}, func(t *testing.T, w *world) {
		machine := w.AwaitMaster(time.Minute)
		if !isMaster {
			machine = w.others(machine)[0]
		}
		w.awaitState(machine, member.LoggedIn, time.Minute)
		u := w.boot(machine, func(c *client.Config) { c.Dialer = w.Dialer(machine + "-node") })
		test(w, machine, func() {
			if err := u.node.Logout(t.Context()); err != nil {
				t.Fatal(err)
			}
		})
	})
}

func TestLogout_BesideASilentServerIsNotFenced(t *testing.T) {
	for name, c := range map[string]struct {
		isMaster bool
		fail     func(w *world, server string)
	}{
		"dead":             {false, func(w *world, server string) { w.KillServer(server); time.Sleep(2 * expiry) }},
		"just died":        {false, (*world).KillServer},
		"master just died": {true, (*world).KillServer},
		"hung":             {false, func(w *world, server string) { w.Net.Partition([]string{server}, w.others(server)) }},
	} {
		t.Run(name, func(t *testing.T) {
			besideServer(t, c.isMaster, func(w *world, machine string, logOut func()) {
				c.fail(w, machine)
				logOut()
				time.Sleep(3 * expiry)
				if n := w.member(machine); n.State != member.LoggedOut || len(w.Power.CallsFor(machine)) > 0 {
					t.Errorf("%s is %v, with the fence %+v", machine, n.State, n.Fence)
				}
			})
		})
	}
}

func TestLogout_LeavesAWorkingServerLoggedIn(t *testing.T) {
	besideServer(t, false, func(w *world, machine string, logOut func()) {
		logOut()
		w.KillServer(machine)
		w.awaitState(machine, member.Fenced, time.Minute)
	})
}

func TestLogout_SlowServerLogsInAgain(t *testing.T) {
	besideServer(t, false, func(w *world, machine string, logOut func()) {
		w.Net.Partition([]string{machine}, w.others(machine))
		logOut()
		w.awaitState(machine, member.LoggedOut, time.Second)
		w.Net.HealAll()
		w.awaitState(machine, member.LoggedIn, time.Minute)
	})
}
