package client

import (
	"testing"
	"testing/synctest"

	"lock_gulmd/proto/names"
)

// The next process may log out only one that has exited, and whose work has ended with it.
func TestFormer_OnlyAnExitedProcessIsLoggedOut(t *testing.T) {
	exits := func(t *testing.T, n *Node) {
		wantErr(t, n.Close(), nil)
		_ = n.jobs.Family.File().Close() // it may have none
	}
	plain := func(*Config) {}
	for name, x := range map[string]struct {
		configure func(*Config)
		then      func(*testing.T, *Node)
		logouts   int
	}{
		"exited":    {plain, exits, 1},
		"running":   {plain, func(*testing.T, *Node) {}, 0},
		"closed":    {plain, func(t *testing.T, n *Node) { wantErr(t, n.Close(), nil) }, 0},
		"FenceNode": {func(cfg *Config) { cfg.OnEnd = FenceNode }, exits, 0},
		"watchdog":  {func(cfg *Config) { cfg.daemon.Watchdog.Path = "fake" }, exits, 0},
		"mounter": {plain, func(t *testing.T, n *Node) {
			_, _ = joinSpace(t, n).Mount(shortly(t, 0), MountOptions{Spectator: true}) // the attempt counts
			exits(t, n)
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
			t.Setenv(names.SocketVariable, t.TempDir()+"/node.sock")
			bubble(t, 1, func(t *testing.T, c *fakeCluster) {
				start := func(configure func(*Config)) *Node {
					cfg, _ := guarded(c)
					cfg.BootID, cfg.daemon.Watchdog.Path = "", ""
					configure(&cfg)
					n, err := Dial(t.Context(), cfg)
					wantErr(t, err, nil)
					t.Cleanup(func() { _ = n.Close() })
					return n
				}
				x.then(t, start(x.configure))
				start(plain)
				synctest.Wait()
				wantEqual(t, "logouts", c.logouts, x.logouts)
			})
		})
	}
}

func TestFormer_ARunningProcessLogsOutOneThatExitsLater(t *testing.T) {
	t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
	t.Setenv(names.SocketVariable, t.TempDir()+"/node.sock")
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		start := func() *Node {
			cfg, _ := guarded(c)
			cfg.BootID, cfg.daemon.Watchdog.Path = "", ""
			n, err := Dial(t.Context(), cfg)
			wantErr(t, err, nil)
			t.Cleanup(func() { _ = n.Close() })
			return n
		}
		first, second := start(), start()
		synctest.Sleep(second.Expiry() / 2)
		wantEqual(t, "logouts while both run", c.logouts, 0)

		wantErr(t, first.Close(), nil)
		wantErr(t, first.jobs.Family.File().Close(), nil)
		synctest.Sleep(second.Expiry() / 2)
		wantEqual(t, "logouts after the exit", c.logouts, 1)
	})
}
