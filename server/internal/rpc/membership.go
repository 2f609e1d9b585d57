package rpc

import (
	"context"
	"slices"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/rpc/status"
	"lock_gulmd/server/internal/state/view"
)

// Lockspaces shows who has joined each lockspace, and their views.
func (e *Edge) Lockspaces(ctx context.Context, req *gulmv1.LockspacesRequest) (*gulmv1.LockspacesReply, error) {
	visible := e.model.Lockspaces()
	if e.leasesOnly(caller(ctx)) {
		visible = slices.DeleteFunc(visible, func(l *gulmv1.LockspaceInfo) bool { return l.GetPolicy() != gulmv1.Policy_POLICY_LEASE })
	}
	list, err := selectLockspace(visible, req.GetLockspace(), "does not exist")
	if err != nil {
		return nil, err
	}
	return &gulmv1.LockspacesReply{Lockspaces: list}, nil
}

// selectLockspace returns the one of all lockspaces that has a name, or all without a name. missing says what
// is wrong if there is none, which is ErrNoLockspace.
func selectLockspace[T interface{ GetLockspace() string }](all []T, name, missing string) ([]T, error) {
	if name == "" {
		return all, nil
	}
	var names []string
	for i, sp := range all {
		names = append(names, sp.GetLockspace())
		if sp.GetLockspace() == name {
			return all[i : i+1], nil
		}
	}
	return nil, gulmerr.New(gulmerr.ErrNoLockspace, "lockspace %q %s%s", clip(name), missing, ccs.DidYouMean(name, names))
}

func viewsToWire(in []view.Event) []*gulmv1.ViewEvent {
	var out []*gulmv1.ViewEvent
	for i := range in {
		e := &in[i]
		out = append(out, &gulmv1.ViewEvent{
			Lockspace: e.Lockspace, Number: e.Number, Phase: gulmv1.ViewPhase(e.Phase),
			Members: status.MembersToWire(e.Members), Gone: status.MembersToWire(e.Gone),
		})
	}
	return out
}
