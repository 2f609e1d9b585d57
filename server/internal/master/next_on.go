//go:build nextlevel

package master

import (
	"context"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
)

// next writes a command of the next level every second.
func (t *term) next(ctx context.Context) error {
	for timing.Sleep(ctx, time.Second) {
		if _, err := t.Do(ctx, state.Count{Term: t.Number}); err != nil {
			return err
		}
	}
	return nil
}
