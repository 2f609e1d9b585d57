package joblock

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/route"
	"lock_gulmd/client/internal/stream"
	"lock_gulmd/proto/gulmerr"
)

// ErrLeaseExpired is client.ErrLeaseExpired.
var ErrLeaseExpired = core.ErrLeaseExpired

// StartsOver reports whether a job that has not begun should ask again in a new session, because its session or its lease is over.
func StartsOver(err error) bool { return stream.EndsSession(err) || errors.Is(err, ErrLeaseExpired) }

// Retry repeats a step until it succeeds, ctx ends, or no repetition in the same session can help.
func Retry(ctx context.Context, step func() error) error {
	var reason error // of the newest attempt that ctx has not cut short
	for pause := (route.Pauses{Min: 10 * time.Millisecond, Max: 200 * time.Millisecond}); ; {
		err := gulmerr.FromStatus(step())
		if err == nil || ctx.Err() == nil && (StartsOver(err) || !route.IsTemporary(err)) {
			return err
		}
		if ctx.Err() == nil {
			reason = err
		}
		switch {
		case pause.Wait(ctx):
		case reason == nil:
			return context.Cause(ctx)
		default:
			return fmt.Errorf("%w; waited for: %v", context.Cause(ctx), reason)
		}
	}
}
