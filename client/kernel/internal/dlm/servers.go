package dlm

import (
	"context"

	"lock_gulmd/client/internal/session"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// Session is the session of the node daemon.
type Session struct{ *session.Driver }

// JoinViews implements Servers.
func (s Session) JoinViews(ctx context.Context, name string, how session.JoinOptions) (Views, error) {
	how.Cache = &session.Cache{} // for files that only this machine uses
	ls, err := s.Join(ctx, names.KernelLockspace(name), how)
	if err != nil {
		return nil, err
	}
	return lockspace{ls.Kernel()}, nil
}

// ServedRanges implements Servers.
func (s Session) ServedRanges(lockspace string, wanted func(name string) bool) []*gulmv1.RangeFile {
	if ls, ok := s.Lockspace(lockspace); ok {
		return ls.Kernel().ServedRanges(wanted)
	}
	return nil
}

// lockspace is left when the kernel has stopped using it, so that byte ranges in it belong to no process any more.
type lockspace struct{ *session.KernelSpace }

// Leave implements Views.
func (l lockspace) Leave(ctx context.Context) error { return l.LeaveForce(ctx) }
