package logloss

import (
	"context"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/tick"
	"lock_gulmd/server/master/internal/tenure"
	"lock_gulmd/server/reason"
	"lock_gulmd/server/state"
)

// closeDoubt commits the end of a doubt. Nodes can show what they hold, but not what a session wrote that has ended
// since. So only the logs of the missing servers keep the value blocks valid. The blocks are invalidated first, since the
// end of the doubt grants locks.
func (t *Doubt) closeDoubt(ctx context.Context, d *state.Doubt, why string) (state.Result, error) {
	if !t.allLogsShown(d) {
		if err := t.invalidateValues(ctx); err != nil {
			return state.Result{}, err
		}
	}
	return t.Do(ctx, state.CloseDoubt{Term: t.Number, Reason: why})
}

// noteLoss is for a session that has seen entries of a term which this log lacks. That may be the only sign of the
// loss: no doubt is opened if all disks have forgotten the entries. While one is open, closeDoubt decides.
func (t *Doubt) noteLoss(s *state.State, term uint64) {
	if !s.Doubt().Open() && s.Locks().Counters().ValuesLost <= term {
		t.lossNoted.Store(true)
		tick.WakeUp(t.lossSeen)
	}
}

// InvalidateAfterLosses invalidates the value blocks after noteLoss.
func (t *Doubt) InvalidateAfterLosses(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-t.lossSeen:
	}
	if err := t.invalidateValues(ctx); err != nil {
		return err
	}
	close(t.lossHandled) // once is enough for a term
	return nil
}

// AwaitInvalidation waits until the value blocks are invalidated, if a session has revealed a loss.
func (t *Doubt) AwaitInvalidation(ctx context.Context, termDone <-chan struct{}) error {
	if !t.lossNoted.Load() {
		return nil
	}
	select {
	case <-t.lossHandled:
		return nil
	case <-termDone:
		return gulmerr.NotMaster("", "")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// invalidateValues commits that no value block is valid. At level 1 it can only warn: no command of that level
// invalidates the block of a lock that is held.
func (t *Doubt) invalidateValues(ctx context.Context) error {
	result, err := t.Do(ctx, state.InvalidateValues{Term: t.Number})
	if err != nil {
		return err
	}
	if result.Reason == reason.Level {
		t.staleValues.Do(func() {
			t.Log.Warn("value blocks may be stale, and cannot be invalidated before the upgrade is finished")
		})
		return nil
	}
	return tenure.Refused(result.Reason, "invalidation of the value blocks")
}
