package server

import (
	"context"
	"sync"
	"time"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state/member"
)

// releaseWait is how long a fence waits at most for a standby to confirm that its agent has left the device. The fence
// still has to commit its start, so the request to stop is well ahead of it even on a slower link.
const releaseWait = 250 * time.Millisecond

// rehearse asks a standby to test one outlet. When ctx ends it tells the standby to stop, and waits until that has.
func (p *peers) rehearse(ctx context.Context, server string, l member.NodeID, o fence.Outlet) (x master.OutletAnswer, _ error) {
	began := time.Now()
	reply, err := p.rehearseOutlet(ctx, server, &gulmv1.RehearseOutletRequest{
		Server: p.opt.Name, Node: l.Node, Incarnation: l.Incarnation, Device: o.Device, Plug: o.Plug, Print: o.Print,
	})
	switch {
	case ctx.Err() != nil:
		return x, context.Cause(ctx)
	case err != nil:
		return x, gulmerr.FromStatus(err)
	}
	x.Sighting = fence.Sighting{Node: l.Node, Outlet: o, Power: fence.Power(reply.GetPower()), Reason: reply.GetReason(), Start: began, Duration: time.Since(began)}
	x.Tried = reply.GetTried()
	return x, nil
}

func (p *peers) rehearseOutlet(ctx context.Context, server string, req *gulmv1.RehearseOutletRequest) (*gulmv1.RehearseOutletReply, error) {
	c, err := p.client(server)
	if err != nil {
		return nil, err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	call, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()

	keep := context.AfterFunc(ctx, end) // until the request is sent, there is nothing to wait for
	defer keep()
	stream, err := c.RehearseOutlet(call)
	if err != nil {
		return nil, err
	}
	_ = stream.Send(req) // Recv has the error
	keep()

	wg.Go(func() {
		select {
		case <-call.Done():
		case <-ctx.Done():
			_ = stream.CloseSend()
			timing.Sleep(call, releaseWait)
			end()
		}
	})
	return stream.Recv()
}
