package client

import (
	"testing"
	"time"

	"lock_gulmd/client/internal/pipeline"
)

func TestRoundTrip_FailsOnlyIfTheServersWork(t *testing.T) {
	for name, x := range map[string]struct {
		change func(*fakeCluster, *pipeline.Pipeline)
		want   error
	}{
		"working":   {func(*fakeCluster, *pipeline.Pipeline) {}, errNoAnswer},
		"no quorum": {func(c *fakeCluster, _ *pipeline.Pipeline) { c.with(func(f *faults) { f.mute = true }) }, nil},
		"paused":    {func(_ *fakeCluster, p *pipeline.Pipeline) { p.SetPaused(true) }, nil},
		"resumed":   {func(_ *fakeCluster, p *pipeline.Pipeline) { p.SetPaused(true); p.SetPaused(false) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, c *fakeCluster) {
				n := dialNode(t, c, "n1")
				time.Sleep(time.Second)
				c.with(func(f *faults) { f.deaf = true })
				result := later(func() error { return n.checkRoundTrip(shortly(t, c.expiry)) })
				time.Sleep(time.Second)
				n.mu.Lock()
				x.change(c, &n.pipe)
				n.mu.Unlock()
				wantErr(t, <-result, x.want)
			})
		})
	}
}
