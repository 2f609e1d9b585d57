package rpc

import (
	"context"
	"io"
	"slices"
	"testing"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/replica"
)

// recoveryCall is the stream of an operator who sends one message.
type recoveryCall struct {
	grpc.ServerStream
	ctx   context.Context
	req   *gulmv1.RecoverClusterRequest
	reply *gulmv1.RecoverClusterReply
}

func (c *recoveryCall) Context() context.Context { return c.ctx }

func (c *recoveryCall) Recv() (*gulmv1.RecoverClusterRequest, error) { return c.req, nil }

func (c *recoveryCall) SendAndClose(reply *gulmv1.RecoverClusterReply) error {
	c.reply = reply
	return nil
}

func TestRecoverCluster_PassesRequestAndResultOn(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		for name, x := range map[string]struct {
			off          string
			result, want error
			unconfirmed  []string
		}{
			"recovered":   {off: "lk1"},
			"no server":   {off: "n1", want: gulmerr.ErrUnknownNode},
			"failed":      {off: "lk1", result: io.ErrUnexpectedEOF, want: gulmerr.ErrWrongState},
			"unconfirmed": {off: "lk1", result: &replica.UnconfirmedError{Servers: []string{"lk2"}}, unconfirmed: []string{"lk2"}},
		} {
			e := &Edge{log: r.log, cfg: Config{Cluster: r.cfg.Cluster, Recover: func(asked Recovery) ([]string, error) {
				if asked.Saved == nil {
					t.Errorf("%s: the saved state is ignored", name)
				}
				return nil, x.result
			}}}
			call := &recoveryCall{ctx: r.as("server/lk1"), req: &gulmv1.RecoverClusterRequest{Off: []string{x.off}, Saved: true}}
			r.wantErr(name, e.RecoverCluster(call), x.want)
			if !slices.Equal(call.reply.GetUnconfirmed(), x.unconfirmed) {
				t.Errorf("%s: reply %v", name, call.reply)
			}
		}
	})
}
