package rpc

import (
	"context"
	"net"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/proto/transport"
)

func TestFollowMaster_NewMasterStopsDialingItsPredecessor(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		refuse := func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }
		conn, err := transport.NewClient("127.0.1.2:40040", grpc.WithContextDialer(refuse), grpc.WithTransportCredentials(insecure.NewCredentials()))
		r.must(err)
		r.cfg.Connect = func(string) (*grpc.ClientConn, error) { return conn, nil }
		for _, step := range []struct {
			master string
			want   connectivity.State
		}{{"lk2", connectivity.TransientFailure}, {"lk1", connectivity.Shutdown}} {
			r.FollowMaster(step.master)
			synctest.Wait()
			if state := conn.GetState(); state != step.want {
				t.Errorf("with the master %s, the connection to lk2 is %v, want %v", step.master, state, step.want)
			}
		}
	})
}
