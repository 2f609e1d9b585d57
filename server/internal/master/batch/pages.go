package batch

import (
	"context"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/byterange"
)

// PlacePages prepares the tests of byte ranges in a group for the log. A client says where a page begins by a position and by a count.
// One of release 0.5.0 sends only the count, and Apply would take a step for each conflict before the page. So those are counted
// here, a few at a time: only that session waits. Below level 6 the log has no positions. The error is ctx's.
func (b *Batcher) PlacePages(ctx context.Context, g *state.Group) error {
	for i := range g.Requests {
		r := &g.Requests[i]
		hasPosition := r.Range.After != byterange.Position{}
		switch {
		case !hasPosition && r.Range.Skip == 0:
		case r.Op != state.OpRangeTest || b.cfg.Machine.ClusterLevel() < byterange.BoundedLevel:
			r.Range.After = byterange.Position{}
		case hasPosition:
			r.Range.Skip = 0
		default:
			for done := false; !done; {
				if err := ctx.Err(); err != nil {
					return err
				}
				b.cfg.Machine.View(func(s *state.State) { done = s.ResolveSkip(g.Session, r) })
			}
		}
	}
	return nil
}
