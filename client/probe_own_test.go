package client

import (
	"testing"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestRoundTrip_FailsOnlyIfTheServersWork(t *testing.T) {
	for name, x := range map[string]struct {
		change func(*fakeCluster, *stream.Pipeline)
		want   error
	}{
		"working":   {func(*fakeCluster, *stream.Pipeline) {}, core.ErrNoAnswer},
		"no quorum": {func(c *fakeCluster, _ *stream.Pipeline) { c.with(func(f *faults) { f.mute = true }) }, nil},
		"paused":    {func(_ *fakeCluster, p *stream.Pipeline) { p.SetPaused(true) }, nil},
		"resumed":   {func(_ *fakeCluster, p *stream.Pipeline) { p.SetPaused(true); p.SetPaused(false) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, c *fakeCluster) {
				n := dialNode(t, c, "n1")
				time.Sleep(time.Second)
				c.with(func(f *faults) { f.deaf = true })
				result := later(func() error { return n.core.CheckRoundTrip(shortly(t, c.expiry)) })
				time.Sleep(time.Second)
				n.core.Mu.Lock()
				x.change(c, &n.core.Pipe)
				n.core.Mu.Unlock()
				wantErr(t, <-result, x.want)
			})
		})
	}
}

// TestRoundTrip_BacklogIsNoFailure: the probe waits behind other requests, and fails only once those have no answers either.
func TestRoundTrip_BacklogIsNoFailure(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1")
		time.Sleep(time.Second)
		c.with(func(f *faults) { f.deaf = true })
		earlier := &gulmv1.Request{Op: gulmv1.Op_OP_CANCEL}
		n.core.Mu.Lock()
		n.core.Pipe.Push(&stream.Request{Msg: earlier})
		n.core.Mu.Unlock()
		result := later(func() error { return n.core.CheckRoundTrip(shortly(t, c.expiry)) })
		time.Sleep(time.Second)
		n.core.Mu.Lock()
		n.core.Pipe.HandleReply(&gulmv1.Reply{Seq: earlier.GetSeq()})
		n.core.Mu.Unlock()
		wantErr(t, <-result, nil)
		wantErr(t, n.core.CheckRoundTrip(shortly(t, c.expiry)), core.ErrNoAnswer)
	})
}
