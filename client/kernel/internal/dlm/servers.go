package dlm

import (
	"context"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// Session is the session of the node daemon.
type Session struct {
	*client.Node
	*machine.Kernel
}

// NewSession returns the session of a node that has logged in by itself.
func NewSession(n *client.Node) Session { return Session{n, client.Internal().Machine(n).Kernel()} }

// JoinViews implements Servers.
func (s Session) JoinViews(ctx context.Context, name string, how client.JoinOptions) (Views, error) {
	how.Cache = &client.Cache{} // for files that only this machine uses
	ls, err := s.Join(ctx, names.KernelLockspace(name), how)
	if err != nil {
		return nil, err
	}
	return lockspace{client.Internal().Kernel(ls), ls}, nil
}

// ServedRanges implements Servers.
func (s Session) ServedRanges(lockspace string, wanted func(name string) bool) []*gulmv1.RangeFile {
	if ls, ok := s.Lockspace(lockspace); ok {
		return client.Internal().Kernel(ls).ServedRanges(wanted)
	}
	return nil
}

// lockspace is left when the kernel has stopped using it, so that byte ranges in it belong to no process any more.
type lockspace struct {
	Views
	joined *client.Lockspace
}

// Leave implements Views.
func (l lockspace) Leave(ctx context.Context) error { return l.joined.LeaveForce(ctx) }
