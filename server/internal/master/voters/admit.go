package voters

import (
	"context"

	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
)

// LetIn commits that a new disk takes the place of an old one.
func (t *Arranger) LetIn(ctx context.Context, r state.Replacement) error {
	result, err := t.Do(ctx, state.ReplaceDisk{Term: t.Number, Replacement: r, Clock: t.Clock()})
	if err == nil {
		err = tenure.Refused(result.Reason, "disk %s of server %s", r.Generation, r.Server)
	}
	if err == nil {
		t.Log.Info("new disk admitted", "peer", r.Server, "operator", r.Operator)
	}
	return err
}

// admit makes a disk that of its server. The old one, if there is any, loses its vote before.
// The order matters: after that no majority can rest on what the old disk had promised.
func (t *Arranger) admit(ctx context.Context, d state.Disk) error {
	if err := t.takeVote(ctx, d.Server); err != nil {
		return err
	}
	result, err := t.Do(ctx, state.AdmitDisk{Term: t.Number, Disk: d})
	if err == nil {
		err = tenure.Refused(result.Reason, "disk of server %s", d.Server)
	}
	return err
}
