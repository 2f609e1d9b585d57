package rpc

import (
	"context"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
)

// DropValues removes a lockspace that only its kept values keep, at an operator's request.
func (e *Edge) DropValues(ctx context.Context, req *gulmv1.DropValuesRequest) (*gulmv1.DropValuesReply, error) {
	if _, err := operator(ctx, req.GetOperator()); err != nil {
		return nil, err
	}
	name := req.GetLockspace()
	if len(name) == 0 || len(name) > lock.MaxLockspaceName {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "the name of a lockspace has 1 to %d bytes, not %d", lock.MaxLockspaceName, len(name))
	}
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	result, err := t.Do(ctx, state.DropValues{Lockspace: name})
	switch {
	case err != nil:
		return nil, err
	case result.Reason == reason.NoLockspace:
		return nil, gulmerr.New(gulmerr.ErrNoLockspace, "lockspace %q does not exist", name)
	case result.Reason == reason.InUse:
		return nil, gulmerr.New(gulmerr.ErrInUse, "lockspace %q has members or retained locks, or may have after a loss of log entries", name)
	}
	return &gulmv1.DropValuesReply{}, master.Refused(result.Reason, "values of lockspace %q", name)
}
