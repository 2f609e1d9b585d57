package tool

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
)

// DaemonCluster returns the cluster as the node daemon shows it to this user, whatever certificates there are.
func (e *Env) DaemonCluster() (*Cluster, error) {
	s := e.newSearch(nil)
	s.socket = cmp.Or(os.Getenv(EnvSocket), client.DefaultSocket)
	return s.relayed()
}

// AdviseLockspace adds the lockspaces that have a lock of this name to err, unless the given one is among them. It makes the
// caller's own queries, and so names only what "gulm_tool locks" would show. If they fail, it returns err as it is.
func (c *Cluster) AdviseLockspace(ctx context.Context, err error, lockspace, name string) error {
	ctx, cancel := c.env.Limit(ctx)
	defer cancel()
	// The first answer of any server is enough for a hint. The search for the master would wait for servers that are down.
	var first sync.Once
	var found []string
	c.Each(ctx, c.Servers, func(ctx context.Context, _ int, s Server) {
		_ = c.Ask(ctx, s, func(ctx context.Context, conn *grpc.ClientConn) error {
			all, err := lockspacesWith(ctx, gulmv1.NewAdminServiceClient(conn), name)
			if err == nil {
				first.Do(func() { found = all })
				cancel()
			}
			return err
		})
	})
	if len(found) == 0 || slices.Contains(found, lockspace) {
		return err
	}
	for i, other := range found {
		found[i] = "--lockspace " + text.ShellWord(other)
	}
	return &Advised{err, "another lockspace has a lock of this name; if you mean that one, repeat this command with " + Line(strings.Join(found, " or "))}
}

// lockspacesWith asks for each lockspace separately, because a query for all makes every node read its kernel's locks.
func lockspacesWith(ctx context.Context, admin gulmv1.AdminServiceClient, name string) (found []string, err error) {
	all, err := admin.Lockspaces(ctx, &gulmv1.LockspacesRequest{})
	for _, space := range all.GetLockspaces() {
		if _, ofKernel := names.InKernel(space.GetLockspace()); ofKernel {
			continue
		}
		stream, err := admin.Locks(ctx, &gulmv1.LocksRequest{Lockspace: space.GetLockspace(), Prefix: []byte(name), WholeName: true, Limit: 1})
		if err != nil {
			return nil, err
		}
		// The lockspace may have vanished meanwhile.
		if reply, _ := stream.Recv(); len(reply.GetResources()) > 0 {
			found = append(found, space.GetLockspace())
		}
	}
	return found, err
}
