package master

import (
	"context"

	"lock_gulmd/server/state"
)

// letIn commits that a new disk takes the place of an old one.
func (t *arranger) letIn(ctx context.Context, r state.Replacement) error {
	result, err := t.do(ctx, state.ReplaceDisk{Term: t.number, Replacement: r, Clock: t.clock()})
	if err == nil {
		err = Refused(result.Reason, "disk %s of server %s", r.Generation, r.Server)
	}
	if err == nil {
		t.log.Info("new disk admitted", "peer", r.Server, "operator", r.Operator)
	}
	return err
}

// admit makes a disk that of its server. The old one, if there is any, loses its vote before.
// The order matters: after that no majority can rest on what the old disk had promised.
func (t *arranger) admit(ctx context.Context, d state.Disk) error {
	if err := t.takeVote(ctx, d.Server); err != nil {
		return err
	}
	result, err := t.do(ctx, state.AdmitDisk{Term: t.number, Disk: d})
	if err == nil {
		err = Refused(result.Reason, "disk of server %s", d.Server)
	}
	return err
}
