//go:build e2e

package replica

import (
	"testing"
	"testing/synctest"
)

func TestRecover_JudgesAnEmptyServer(t *testing.T) {
	for _, test := range []struct {
		what     string
		tune     func(*Config)
		accepted bool
	}{
		{"the same files", nil, true},
		{"other files", func(cfg *Config) { cfg.ConfigDigest = "other" }, true},
		{"another cluster", func(cfg *Config) { cfg.Cluster = "beta" }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			defer c.close()
			c.loseMajority()
			c.wipe("lk1")
			r := c.start("lk1")
			c.members["lk2"].disk, c.tune = NewMemory(), test.tune
			c.start("lk2")
			b, err := r.planRecovery(Recovery{Saved: true, Off: []string{"lk1", "lk3"}})
			if (err == nil) != test.accepted || test.accepted && len(b.Present) != 1 {
				t.Errorf("%s: %+v, %v", test.what, b, err)
			}
		})
	}
}

func TestShowDisk_OnlyOfThisCluster(t *testing.T) {
	withLeader(t, 3, nil, func(t *testing.T, c *cluster, leader *member) {
		c.establish()
		other := c.others(leader)[0]
		for _, name := range []string{"alpha", "beta"} {
			c.kill(other.name)
			other.disk, c.tune = NewMemory(), func(cfg *Config) { cfg.Cluster = name }
			c.start(other.name)
			if _, err := leader.r.ShowDisk(other.name); (err == nil) != (name == "alpha") {
				t.Errorf("a disk of cluster %s: %v", name, err)
			}
		}
	})
}

func TestBootstrap_YieldsToAnotherFounder(t *testing.T) {
	withLeader(t, 1, nil, func(t *testing.T, _ *cluster, m *member) { must(t, m.r.bootstrap()) })
}
