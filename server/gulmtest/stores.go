package gulmtest

import (
	"os"
	"path/filepath"

	"lock_gulmd/server"
	"lock_gulmd/server/internal/replica"
)

// useDirectories gives the servers real data directories. They are in memory where the machine has a tmpfs for it,
// since a schedule syncs thousands of times.
func (c *Cluster) useDirectories() {
	root, err := os.MkdirTemp("/dev/shm", "gulmtest-")
	if err != nil {
		root = c.t.TempDir()
	}
	c.t.Cleanup(func() { _ = os.RemoveAll(root) })
	for name, h := range c.servers {
		h.dir = filepath.Join(root, name)
	}
}

// withStores completes a server's options with its disk.
func (c *Cluster) withStores(h *serverHost, opt server.Options) server.Options {
	if h.dir == "" {
		opt.Memory = h.memory
		return opt
	}
	opt.Dir, opt.RunDir, opt.MembershipDir = filepath.Join(h.dir, "data"), filepath.Join(h.dir, "run"), h.membershipDir()
	opt.Tune = func(cfg *replica.Config) {
		cfg.LogStore, cfg.MinFree, cfg.WarnFree = c.opt.LogStore, 1, 1
		c.tune(cfg)
	}
	return opt
}

// tune adjusts the settings of a replica. A simulated cluster may stand for one that has stored a configuration with which no
// new one would bootstrap.
func (c *Cluster) tune(cfg *replica.Config) {
	cfg.Unfit = ""
	if c.opt.Tune != nil {
		c.opt.Tune(cfg)
	}
}

func (h *serverHost) membershipDir() string { return filepath.Join(h.dir, "membership") }

// reap closes a server that was killed. Its network is gone, so its last writes to a real directory are as
// if the kill had come a moment later. Only the mark of a clean stop must not stay. The caller holds mu.
func (c *Cluster) reap(h *serverHost, s *server.Server) {
	if h.dir == "" {
		c.dying.Go(func() { c.closeServer(s) })
		return
	}
	reaped := make(chan struct{})
	h.reaped = reaped
	c.dying.Go(func() {
		defer close(reaped)
		c.closeServer(s)
		marks, _ := filepath.Glob(filepath.Join(h.membershipDir(), "*.mark")) // the pattern is valid
		for _, mark := range marks {
			if err := os.Remove(mark); err != nil {
				c.t.Error(err)
			}
		}
	})
}

// awaitReaped returns when a killed server has let go of its data directory. The caller must not hold mu: the
// bubble's clock stands still while a goroutine waits for a mutex.
func (c *Cluster) awaitReaped(name string) {
	c.mu.Lock()
	reaped := c.servers[name].reaped
	c.mu.Unlock()
	if reaped != nil {
		<-reaped
	}
}
