//go:build e2e

package noded

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// TestWatchdog_IdleProvesNothingForAnUnseenOrphan: a process that logged in by itself has left a lock, which may be purged again.
func TestWatchdog_IdleProvesNothingForAnUnseenOrphan(t *testing.T) {
	for _, purged := range []bool{false, true} {
		withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
			ctx := g.t.Context()
			alone := func(work func(*client.Node, *client.Lockspace) error) {
				n, err := g.machine("n1").boot.Dial(ctx)
				if err != nil {
					g.t.Fatal(err)
				}
				space, err := n.Join(ctx, "jobs", client.JoinOptions{})
				if err == nil {
					err = work(n, space)
				}
				if err = errors.Join(err, n.Logout(ctx)); err != nil {
					g.t.Fatal(err)
				}
			}
			alone(func(_ *client.Node, space *client.Lockspace) error {
				_, err := space.Lock(ctx, "backup", client.EX, client.Persistent)
				return err
			})
			g.wantAlarm("has left locks to the node")
			if purged {
				alone(func(n *client.Node, _ *client.Lockspace) error {
					_, err := n.Purge(ctx, 0)
					return err
				})
				g.wantAlarm("")
			}
			g.cutOff("n1")
			if err := g.cluster.ForceExpire("n1"); err != nil { // silence alone only ends the session of an idle daemon
				g.t.Fatal(err)
			}
			if granted := g.isGranted("backup", time.Minute); granted != purged {
				g.t.Errorf("purged: %v, granted: %v", purged, granted)
			}
			time.Sleep(time.Minute)
			if proofs, _ := g.fences(); !purged {
				g.wantRefusal()
			} else if proofs == 0 {
				g.t.Error("no fence by watchdog")
			}
		})
	}
}

// TestWatchdog_LockspacesCountWithoutKernelDLM: the process before has controlled the kernel's DLM.
func TestWatchdog_LockspacesCountWithoutKernelDLM(t *testing.T) {
	for notes, holds := range map[string]bool{`{"lockspaces":{}}`: false, `{"lockspaces":{"data":{}}}`: true, `{"locks`: true} {
		withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
			if err := os.WriteFile(filepath.Join(g.machine("n1").runDir, "kernel.json"), []byte(notes), 0o600); err != nil {
				g.t.Fatal(err)
			}
			g.restart(nil)
			g.stopServer(nil)
			g.wantReset("n1", holds)
		})
	}
}

// TestWatchdog_NoIdleAfterAlways: the log could lose the change and keep the former promise.
func TestWatchdog_NoIdleAfterAlways(t *testing.T) {
	withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
		g.restart(func(s *Settings) { s.WatchdogFeedIdle = false })
		g.restart(nil)
		if _, w := g.known(); w.FeedsIdle || w.AsksIdle || w.Timeout != 20_000 {
			g.t.Errorf("the servers know %+v", w)
		}
		g.stopServer(nil)
		g.wantReset("n1", true)
	})
}

// TestWatchdog_OrphansCountFromTheLogout, and not only from the daemon's next login.
func TestWatchdog_OrphansCountFromTheLogout(t *testing.T) {
	for onEnd, holds := range map[client.ProgramEnd]bool{client.KeepLocks: true, client.ReleaseLocks: false} {
		withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
			g.hold(onEnd).exit()
			time.Sleep(time.Second)
			g.stopServer(nil)
			g.wantReset("n1", holds)
		})
	}
}
