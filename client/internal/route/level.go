package route

import (
	"context"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
)

// CheckLevel precedes a login on conn, so that a cluster of an older release gets no session. Levels only rise, so it
// asks only if no server has named a sufficient one yet.
func (l *Locator) CheckLevel(ctx context.Context, conn *grpc.ClientConn) error {
	if l.cfg.Local || l.hasLevel.Load() {
		return nil
	}
	reply, err := gulmv1.NewCoreServiceClient(conn).Locate(ctx, &gulmv1.LocateRequest{})
	if err != nil {
		return err
	}
	err = transport.CheckLevel(reply.GetServer(), reply.GetLevel())
	if err != nil && reply.GetRole() != gulmv1.ServerRole_SERVER_ROLE_MASTER {
		return gulmerr.New(gulmerr.ErrNoQuorum, "server %s is not the master, and has not reached level %d", reply.GetServer(), transport.OldestLevel)
	}
	return err
}
