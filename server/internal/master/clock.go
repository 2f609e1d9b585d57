package master

import (
	"context"
	"fmt"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/reason"
)

// writeClock writes the clock to the log while something is measured by it, so that the next
// master goes on from there. The steps are a share of the time that is left: their number is
// bounded for each wait.
func (t *term) writeClock(ctx context.Context) error {
	for timing.Sleep(ctx, timing.MinClockStep) {
		var written, until int64
		t.m.cfg.Machine.View(func(s *state.State) { written, until = s.Clock(), s.NextDeadline() })
		now := t.Clock()
		passed := time.Duration(now-written) * time.Millisecond
		left := time.Duration(until-now) * time.Millisecond
		if until == 0 || passed < timing.ClockStep(left) {
			continue
		}

		result, err := t.Do(ctx, state.ClockAdvanced{Term: t.Number, Clock: now})
		if err != nil {
			return err
		}
		if result.Reason != reason.None {
			return fmt.Errorf("advance of the clock is refused: %w", gulmerr.ErrStaleTerm)
		}
	}
	return nil
}

// TimeLeft returns the time until a deadline of the state. A server that does not serve counts from the clock in the log.
func (m *Master) TimeLeft(s *state.State, until int64) time.Duration {
	if t := m.serving.Load(); t != nil {
		return t.TimeLeft(s, until)
	}
	return time.Duration(max(until-s.Clock(), 0)) * time.Millisecond
}
