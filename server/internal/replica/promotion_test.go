//go:build e2e

package replica

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
)

const dispatchPause = time.Millisecond

// slowDispatch pauses raft's leader after it has passed an entry to the followers. raft has no other hook at that point.
// It reports through the package compat, so a sink of go-metrics itself would get nothing.
type slowDispatch struct{ metrics.BlackholeSink }

func (*slowDispatch) AddSampleWithLabels(key []string, _ float32, _ []metrics.Label) {
	if slices.Contains(key, "dispatchLog") {
		time.Sleep(dispatchPause)
	}
}

// TestAdd_NewVoterAnswersAtOnce: a new server acknowledges its own promotion before raft counts it as a voter. With another server
// down, no majority exists without it.
func TestAdd_NewVoterAnswersAtOnce(t *testing.T) {
	_, err := metrics.NewGlobal(&metrics.Config{FilterDefault: true, TimerGranularity: time.Millisecond}, &slowDispatch{})
	must(t, err)
	t.Cleanup(func() {
		_, err := metrics.NewGlobal(&metrics.Config{}, &metrics.BlackholeSink{})
		must(t, err)
	})

	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *Config) {
			cfg.hooks.send = func(to string, _ any) error {
				if to != "lk4" { // or the old voters commit the change during the pause
					time.Sleep(2 * dispatchPause)
				}
				return nil
			}
		})
		defer c.close()
		leader := c.leader()
		c.establish()
		c.kill(c.others(leader)[0].name)

		c.configure(peersAt("lk1", "lk2", "lk3", "lk4")...)
		c.join("lk4")
		if got := c.voters(); !slices.Contains(got, "lk4") {
			t.Errorf("the voters are %v", got)
		}
	})
}
