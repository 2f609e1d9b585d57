package rpc

import (
	"context"
	"io"
	"testing"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/ccs"
	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master"
)

// slowOutlet is a device that answers after a second.
type slowOutlet struct{ fence.Rehearser }

func (slowOutlet) Rehearse(ctx context.Context, _ fence.Plan, _ func(fence.Sighting)) error {
	select {
	case <-time.After(time.Second):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// outletCall is the stream of a master that sends one request, and closes it when ended is closed.
type outletCall struct {
	grpc.ServerStream
	ctx   context.Context
	req   *gulmv1.RehearseOutletRequest
	ended <-chan struct{}
}

func (c *outletCall) Context() context.Context { return c.ctx }

func (c *outletCall) Send(*gulmv1.RehearseOutletReply) error { return nil }

func (c *outletCall) Recv() (req *gulmv1.RehearseOutletRequest, err error) {
	if req, c.req = c.req, nil; req == nil {
		<-c.ended
		return nil, io.EOF
	}
	return req, nil
}

func TestRehearseOutlet_RunsOnlyWhileTheMasterWaits(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		source := r.cfg.Cluster().Source()
		source.Nodes = []byte(`nodes { lk1 { ip_interfaces { eth0 = "127.0.1.1" } fence { power { apc { port = 1 } } } } }`)
		source.Fence = []byte(`fence_devices { apc { agent = "fence_apc" ipaddr = "127.0.1.9" login = "l" passwd = "p" } }`)
		config, err := ccs.Parse(source)
		r.must(err)
		plan, _ := config.RehearsalPlan("lk1")
		outlet := plan.Rehearsed()[0].Outlet()
		e := &Edge{cfg: Config{Cluster: r.cfg.Cluster, Master: master.New(master.Config{
			Server: "lk1", Cluster: func() *ccs.Config { return config }, Replica: r.cfg.Replica, Machine: r.cfg.Machine, Rehearser: slowOutlet{},
		})}}

		for _, x := range []struct {
			as    string
			waits time.Duration
			want  error
		}{{"server/lk1", time.Minute, nil}, {"server/lk1", time.Millisecond, gulmerr.ErrUnavailable}, {"server/removed", time.Minute, gulmerr.ErrPermission}} {
			waiting, cancel := context.WithTimeout(t.Context(), x.waits)
			req := &gulmv1.RehearseOutletRequest{Server: "lk1", Node: "lk1", Device: outlet.Device, Plug: outlet.Plug, Print: outlet.Print}
			r.wantErr(x.as+" for "+x.waits.String(), e.RehearseOutlet(&outletCall{ctx: r.as(x.as), req: req, ended: waiting.Done()}), x.want)
			cancel()
		}
	})
}
