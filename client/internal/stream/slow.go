package stream

import (
	"context"

	"lock_gulmd/client/internal/route"
	"lock_gulmd/proto/timing"
)

// isSlow reports whether heartbeats are acknowledged so late that the node is in jeopardy for most of the time.
func (k *Keeper) isSlow() bool {
	return k.Servers.Latency() > 2*timing.SlowRoundTrip(k.Servers.Expiry())
}

// reportSlow asks the servers for the master for as long as that lasts. The stream is not overdue, since the acknowledgements keep
// their interval, and the master cannot tell how long they take to arrive.
func (s *stream) reportSlow() {
	defer s.reportsSlow.Store(false)
	search := s.keeper.Servers.NewSearch()
	defer search.Reset()
	for timing.Sleep(s.ctx, blockedPause) && s.keeper.isSlow() {
		complain(s.ctx, search)
	}
}

// complain tells the standbys that the master does not serve this node. The node's own stream follows a handover.
func complain(ctx context.Context, search *route.Search) {
	_, _ = search.Find(ctx, route.Round{Lost: true, Limit: blockedPause, Rest: blockedPause})
}
