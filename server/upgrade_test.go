//go:build e2e

package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/state"
)

// The levels before and after a rolling upgrade.
const oldLevel, newLevel = codec.Oldest, codec.Oldest + 1

// What gulmtest calls the programs of those levels.
var oldVersion, newVersion = fmt.Sprintf("v1.%d.0", oldLevel), fmt.Sprintf("v1.%d.0", newLevel)

// oldProgram is a cluster whose servers run a program of the oldest level.
var oldProgram = gulmtest.ClusterOptions{Level: oldLevel, FenceServers: true}

// install stops a server cleanly, and starts it with a program of another level.
func (w *world) install(server string, level uint32) {
	w.t.Helper()
	if err := w.ShutdownServer(w.t.Context(), server, false); err != nil {
		w.t.Fatalf("shut down %s: %v", server, err)
	}
	w.InstallLevel(server, level)
	w.StartServer(server)
	w.awaitServers()
	var loggedIn uint64 // a server logs in before it has caught up, and until then no other one may stop
	w.view(w.Master(), func(s *state.State) { loggedIn = s.Index() })
	w.Await(time.Minute, server+" to take part", func() bool {
		master := w.Server(w.Master())
		if master == nil || !w.Server(server).Status().Quorate {
			return false
		}
		for _, p := range master.Status().Peers {
			if p.Name == server {
				return p.Self || p.LastContact >= 0 && p.LastContact < time.Second && !p.Doubtful && p.Level == level && p.Applied >= loggedIn
			}
		}
		return false
	})
	w.awaitServers()
}

// level returns the cluster's level.
func (w *world) level() (level uint32) {
	w.view(w.Master(), func(s *state.State) { level = s.Level() })
	return level
}

// refusesProgram starts a server with an older program than the cluster has, and checks that it says
// what to install.
func (w *world) refusesProgram(server string, before, after uint32) {
	w.t.Helper()
	if err := w.ShutdownServer(w.t.Context(), server, false); err != nil {
		w.t.Fatal(err)
	}
	w.InstallLevel(server, before)
	remedy := fmt.Sprintf("install v1.%d.0 or newer", after)
	err := w.TryStartServer(server)
	switch {
	case err != nil:
		if !strings.Contains(err.Error(), remedy) {
			w.t.Errorf("%s with an old program: %v", server, err)
		}
	default:
		// It ends if its own log shows the upgrade, else the others refuse it.
		w.Await(time.Minute, "the old program to say what to install", func() bool {
			said := append(w.logs.find("server cannot continue", "host="+server), w.logs.find("servers refuse each other", "host="+server)...)
			for _, e := range said {
				if strings.Contains(e.Attrs["err"], remedy) {
					return true
				}
			}
			return false
		})
		w.KillServer(server)
	}
	w.InstallLevel(server, after)
	w.StartServer(server)
	w.awaitServers()
}

// TestUpgrade_rolling: servers get a new program one after the other, and one of them the old one
// again, while nodes work. It costs no more than hand-overs. Ten minutes after the last of them the
// cluster uses what is new, and then old programs are refused.
func TestUpgrade_rolling(t *testing.T) {
	proctest.Long(t)
	bubble(t, oldProgram, func(t *testing.T, w *world) {
		w.awaitServers()
		kept := w.boot("n1").take("kept", client.EX)
		n2 := w.boot("n2")

		steps := []struct {
			server string
			level  uint32
		}{{"lk1", newLevel}, {"lk2", newLevel}, {"lk2", oldLevel}, {"lk3", newLevel}, {"lk2", newLevel}}
		for _, step := range steps {
			stop := w.load(n2)
			time.Sleep(100 * time.Millisecond)
			w.install(step.server, step.level)
			gap := stop()
			if t.Logf("%s gets level %d: a lock took up to %v", step.server, step.level, gap); gap > maxGap {
				t.Errorf("that is more than %v", maxGap)
			}
			if err := kept.Valid(); err != nil {
				t.Errorf("%s gets level %d: the lock is in doubt: %v", step.server, step.level, err)
			}
		}

		time.Sleep(9 * time.Minute)
		if w.level() != oldLevel {
			t.Errorf("level %d after nine minutes", w.level())
		}
		time.Sleep(2 * time.Minute)
		if w.level() != newLevel {
			t.Errorf("level %d after eleven minutes", w.level())
		}
		stop := w.load(n2)
		for _, master := range []bool{false, true} {
			server := w.Master()
			if !master {
				server = w.others(server)[0]
			}
			w.refusesProgram(server, oldLevel, newLevel)
		}
		if gap := stop(); gap > maxGap {
			t.Errorf("afterwards a lock took %v", gap)
		}
		w.checkNoneExpired()
	})
}

// TestUpgrade_operator: a held upgrade waits for an operator, also under later masters, and is not
// finished while a server is older.
func TestUpgrade_operator(t *testing.T) {
	bubble(t, oldProgram, func(t *testing.T, w *world) {
		w.awaitServers()
		ask := func() *gulmv1.UpgradeReply {
			t.Helper()
			reply, err := w.admin(w.Master()).Upgrade(t.Context(), &gulmv1.UpgradeRequest{})
			if err != nil {
				t.Fatal(err)
			}
			return reply
		}
		finish := func(level uint32) error {
			_, err := w.admin(w.Master()).FinishUpgrade(t.Context(), &gulmv1.FinishUpgradeRequest{Operator: "alice", Level: level})
			return err
		}
		if err := finish(newLevel); !is(err, gulmerr.ErrWrongState) || !strings.Contains(err.Error(), "no upgrade to finish") {
			t.Errorf("without an upgrade: %v", err)
		}
		if _, err := w.admin(w.Master()).HoldUpgrade(t.Context(), &gulmv1.HoldUpgradeRequest{Operator: "alice"}); err != nil {
			t.Fatal(err)
		}

		w.install("lk1", newLevel)
		w.install("lk2", newLevel)
		if err := finish(newLevel); !is(err, gulmerr.ErrWrongState) || !strings.Contains(err.Error(), "upgrade lk3 ("+oldVersion+") first") {
			t.Errorf("while lk3 is older: %v", err)
		}
		if r := ask(); r.GetObstacle() == "" || r.GetNextVersion() != newVersion || r.GetLevel() != oldLevel || len(r.GetServers()) != 3 {
			t.Errorf("while lk3 is older: %v", r)
		}

		w.install("lk3", newLevel)
		time.Sleep(shorter(15 * time.Minute))
		if r := ask(); r.GetLevel() != oldLevel || r.GetHeldBy() != "alice" || r.GetRaiseInMs() != -1 || r.GetObstacle() != "" {
			t.Errorf("while it is held: %v", r)
		}
		if err := finish(newLevel + 1); !is(err, gulmerr.ErrWrongState) {
			t.Errorf("to a level that no server has: %v", err)
		}
		if err := finish(newLevel); err != nil {
			t.Error(err)
		}
		if r := ask(); r.GetLevel() != newLevel || r.GetVersion() != newVersion || r.GetHeldBy() != "" || r.GetNextLevel() != 0 {
			t.Errorf("at the end: %v", r)
		}
	})
}

// TestUpgrade_MasterDies: wherever the master dies while an upgrade is finished, the cluster has the old level
// or the new one, and finishing it again brings it about.
func TestUpgrade_MasterDies(t *testing.T) {
	finish := func(w *world) error {
		_, err := w.admin(w.Master()).FinishUpgrade(w.t.Context(), &gulmv1.FinishUpgradeRequest{Operator: "alice", Level: newLevel})
		return err
	}
	for _, stored := range []string{"false", "true"} {
		for _, after := range []time.Duration{0, time.Millisecond, 20 * time.Millisecond} {
			t.Run(stored+" "+after.String(), func(t *testing.T) {
				whileMasterDies(t, oldProgram, storing(stored, state.RaiseLevel{}), after, func(w *world, master string) {
					for _, server := range w.servers() {
						w.install(server, newLevel)
					}
					for w.Master() != master {
						w.install(w.Master(), newLevel)
					}
					_ = finish(w) // whose outcome may be unknown
				}, func(w *world) {
					w.awaitServers()
					if err := finish(w); err != nil && !strings.Contains(err.Error(), "no upgrade to finish") {
						t.Errorf("finished again: %v", err)
					}
					if w.level() != newLevel {
						t.Errorf("the cluster has level %d", w.level())
					}
				})
			})
		}
	}
}

// TestUpgrade_newCluster: a new cluster has no old program to go back to.
func TestUpgrade_newCluster(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Level: newLevel}, func(t *testing.T, w *world) {
		w.Await(10*time.Second, "the level of the programs", func() bool { return w.level() == newLevel })
	})
}
