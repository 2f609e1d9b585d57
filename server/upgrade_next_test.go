//go:build e2e && nextlevel

package server_test

import (
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// unknownCommands returns what servers say that ended for a command which their program does not
// know.
func (w *world) unknownCommands() []string {
	var said []string
	for _, e := range w.logs.find("server cannot continue") {
		if strings.Contains(e.Attrs["err"], "was written by another version") {
			said = append(said, e.Attrs["host"]+": "+e.Attrs["err"])
		}
	}
	return said
}

func (w *world) counted() (n uint64) {
	w.view(w.Master(), func(s *state.State) { n = s.Next().Count })
	return n
}

// makeMaster makes a server the master by clean restarts of the others. Under load it is chance which standby has the longer log, and
// only every second restart can choose this one.
func (w *world) makeMaster(server string, levels map[string]uint32) {
	w.t.Helper()
	for range 60 {
		master := w.Master()
		if master == server {
			return
		}
		w.install(master, levels[master])
	}
	w.t.Fatalf("%s does not become master", server)
}

// TestNext_mixedCluster: servers of two versions form one cluster for a while, with a master of
// either. A node fails meanwhile, snapshots are taken and sent, and no server meets a command that it
// does not know. The upgrade can be undone, until it is finished.
func TestNext_mixedCluster(t *testing.T) {
	opt := oldProgram
	opt.Tune = func(cfg *replica.Config) { // snapshots all the time, also for servers that come back
		cfg.MaxInFlight, cfg.TrailingLogs, cfg.SnapshotThreshold, cfg.SnapshotInterval = 32, 400, 100, 3*time.Second
	}
	bubble(t, opt, func(t *testing.T, w *world) {
		w.awaitServers()
		kept := w.boot("n1").take("kept", client.EX)
		n2 := w.boot("n2")
		stop := w.load(n2)
		levels := map[string]uint32{"lk1": oldLevel, "lk2": oldLevel, "lk3": oldLevel}
		install := func(server string, level uint32) {
			levels[server] = level
			w.install(server, level)
		}

		install("lk1", codec.Newest)
		for i, master := range []string{"lk1", "lk2"} {
			w.makeMaster(master, levels)
			n3 := w.boot("n3")
			n3.take("lost", client.EX)
			w.Node("n3").Kill()
			w.awaitState("n3", member.Fenced, time.Minute)
			time.Sleep(40 * time.Second) // for snapshots, and for what a master does later
			if n := w.counted(); n != 0 || w.level() != oldLevel {
				t.Errorf("master %d: %d new commands at level %d", i, n, w.level())
			}
		}
		stop()
		w.agree()
		stop = w.load(n2)

		for _, server := range []string{"lk2", "lk3"} {
			install(server, codec.Newest)
		}
		for _, server := range w.servers() { // undone
			install(server, oldLevel)
		}
		for _, server := range w.servers() {
			install(server, codec.Newest)
		}
		newer := w.edited("allowed_misses = 2", "allowed_misses = 2 next_interval = 5")
		if _, err := w.apply(newer); !is(err, gulmerr.ErrLevel) || !strings.Contains(err.Error(), "next_interval") {
			t.Errorf("a setting that older servers could not read: %v", err)
		}
		if said := w.unknownCommands(); len(said) > 0 {
			t.Errorf("before the end of the upgrade: %q", said)
		}

		if _, err := w.admin(w.Master()).FinishUpgrade(t.Context(), &gulmv1.FinishUpgradeRequest{Operator: "alice", Level: codec.Newest}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.apply(newer); err != nil {
			t.Errorf("the setting after the upgrade: %v", err)
		}
		w.Await(time.Minute, "new commands", func() bool { return w.counted() > 3 })
		w.refusesProgram(w.others(w.Master())[0], oldLevel, codec.Newest)
		if gap := stop(); gap > maxGap {
			t.Errorf("a lock took up to %v", gap)
		}
		w.agree()
		if err := kept.Valid(); err != nil {
			t.Error(err)
		}
	})
}

// TestNext_plantedFault: a master that writes a command above the cluster's level is noticed by the
// test above.
func TestNext_plantedFault(t *testing.T) {
	bubble(t, oldProgram, func(t *testing.T, w *world) {
		w.awaitServers()
		w.install("lk1", codec.Newest)
		if err := w.Server(w.Master()).WriteUnchecked(state.Count{Term: w.Server(w.Master()).Status().Term}); err != nil {
			t.Fatal(err)
		}
		w.Await(time.Minute, "servers that do not know the command", func() bool { return len(w.unknownCommands()) == 2 })
	})
}

// TestNext_settingInTheFiles: older servers cannot read the setting, so the first configuration enters the log only after their upgrade.
func TestNext_settingInTheFiles(t *testing.T) {
	opt := oldProgram
	opt.Settings = "next_interval = 5"
	bubble(t, opt, func(t *testing.T, w *world) {
		written := func() (has bool) {
			w.view(w.Master(), func(s *state.State) { has = s.Configuration().Version > 0 })
			return has
		}
		w.awaitServers()
		time.Sleep(10 * time.Second)
		if written() {
			t.Error("the first configuration was written before the upgrade")
		}
		for _, server := range w.servers() {
			w.install(server, codec.Newest)
		}
		w.Await(time.Minute, "the end of the upgrade", func() bool {
			_, err := w.admin(w.Master()).FinishUpgrade(t.Context(), &gulmv1.FinishUpgradeRequest{Operator: "alice", Level: codec.Newest})
			return err == nil
		})
		w.Await(time.Minute, "the first configuration", written)
	})
}
