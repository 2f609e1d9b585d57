//go:build e2e

package noded

import (
	"context"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// ctdbFarm starts one lock server, and nodes with these fence methods.
func ctdbFarm(t *testing.T, methods map[string]string) *farm {
	t.Parallel()
	cfg := localcluster.Config{
		Name: "farm", Servers: []string{"lk1"}, Settings: testbed.ShortExpiry + ` fence_servers = "no"`,
		Devices: `hand { agent = "fence_manual" } san { agent = "fence_san" proves = "access" } site { agent = "fence_san" }`,
		Scripts: map[string]string{"fence_san": "#!/bin/sh\nexit 1\n"},
		Methods: func(machine string) string {
			if machine == "lk1" {
				return "last { hand { } }"
			}
			return methods[machine]
		},
	}
	for node := range methods {
		cfg.Nodes = append(cfg.Nodes, node)
	}
	f := &farm{t: t, procs: map[string]*command{}, Cluster: testbed.NewCluster(t, cfg)}
	f.StartServer("lk1")
	for node := range methods {
		f.startNode(node)
		f.awaitNode(node)
	}
	return f
}

// ctdbHelper starts ctdb-lock, and returns when it has the lock. The command prints "gave up" if it fails.
func (f *farm) ctdbHelper(node string) *command {
	answer := "ANSWER=" + filepath.Join(f.t.TempDir(), "answer")
	c := f.start("ctdb on "+node, []string{f.socket(node), answer}, "sh", "-c", `gulm_tool ctdb-lock `+node+` >$ANSWER &
		until [ -s $ANSWER ]; do sleep 0.1; done
		echo "answer $(cat $ANSWER)"
		wait $! || echo "gave up"`)
	c.reads(f.t, "answer 0")
	return c
}

func TestCTDBLock_OutlastsAnOutageOnlyIfEveryMethodStops(t *testing.T) {
	f := ctdbFarm(t, map[string]string{"stops": "last { hand { } }", "runs": "fabric { san { } } last { hand { } }", "unknown": "own { site { } }"})
	stops, runs, unknown := f.ctdbHelper("stops"), f.ctdbHelper("runs"), f.ctdbHelper("unknown")
	f.Kill("lk1")
	runs.reads(t, "gave up")
	unknown.reads(t, "gave up")
	stops.silent(t, 2*time.Second) // both were in doubt at the same time

	f.StartServer("lk1")
	f.start("rival", []string{f.socket("runs")}, "sh", "-c", `until [ "$(gulm_tool ctdb-lock stops)" = 1 ]; do sleep 0.2; done; echo taken`).reads(t, "taken")
	stops.silent(t, time.Second)

	// The machine still runs, and no fence will stop it before an operator does.
	_, err := f.Admin("lk1").ForceExpire(context.Background(), &gulmv1.ForceExpireRequest{Node: "stops", Reason: "test"})
	f.Must(err)
	stops.reads(t, "gave up")
}

// A node daemon that has lost its session exits, and cannot tell its applications.
func TestCTDBLock_GivesUpWithoutANodeDaemon(t *testing.T) {
	f := ctdbFarm(t, map[string]string{"n1": "last { hand { } }"})
	helper := f.ctdbHelper("n1")
	f.procs["n1"].Signal(syscall.SIGKILL)
	helper.reads(t, "gave up")
}
