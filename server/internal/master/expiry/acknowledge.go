package expiry

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/heartbeat"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// maxRounds bounds the confirmations that wait behind the oldest one.
const maxRounds = 32

// round is one confirmation by a majority, and what had arrived before it began.
type round struct {
	beats      map[uint64]heartbeat.Beat
	confirming []chan struct{}
	// confirmed stays open if the confirmation fails.
	confirmed chan struct{}
}

// Acknowledge answers heartbeats. A majority has to confirm that this server is the
// master after a heartbeat arrived: a deposed master that wakes up must not tell a node
// that it is safe. Heartbeats wait a moment for others, and all that arrive during one confirmation
// share the next, with all callers of Verify: so the cost does not grow with the number of nodes.
// Slow confirmations overlap, or a heartbeat would wait for two of them.
func (e *Expiry) Acknowledge(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	rounds := make(chan round, maxRounds)
	group.Go(func() error {
		for r := range rounds {
			select {
			case <-r.confirmed:
				e.answer(r)
			case <-ctx.Done():
			}
		}
		return nil
	})
	for e.Beats.AwaitWork(ctx) {
		r := round{confirmed: make(chan struct{})}
		r.beats, r.confirming = e.Beats.TakePending()
		group.Go(func() error { return e.confirm(ctx, r) })
		rounds <- r
		select {
		case <-r.confirmed:
		case <-time.After(timing.AckPause(e.Settings.HeartbeatRate)):
		case <-ctx.Done():
		}
	}
	close(rounds)
	return group.Wait()
}

func (e *Expiry) confirm(ctx context.Context, r round) error {
	began := time.Now()
	if err := e.Verify(ctx); err != nil {
		return err
	}
	e.Rounds.Record(time.Since(began))
	close(r.confirmed)
	return nil
}

// answer ends the waits of a confirmed round.
func (e *Expiry) answer(r round) {
	for _, confirmed := range r.confirming {
		close(confirmed)
	}
	if len(r.beats) == 0 {
		return
	}
	slack := timing.SiblingSilence(e.Settings.Expiry)
	e.recordServerContacts(e.Beats.ServerSessions())
	e.Beats.AcknowledgeSafe(r.beats, slack, e.streams.Acknowledge)
	e.Beats.AskSiblings(slack, e.streams.AskForBeat)
}

// recordServerContacts takes the answers of the other servers to the replicated log as
// signs of life of their sessions, which are the given ones.
func (e *Expiry) recordServerContacts(sessions []member.Session) {
	if len(sessions) == 0 {
		return
	}
	now, peers, boots := time.Now(), e.Servers().Peers, *e.serverBoots.Load()
	for _, x := range sessions {
		i := slices.IndexFunc(peers, func(p replica.PeerStatus) bool { return p.Name == x.Node })
		if i < 0 || peers[i].Boot.IsOtherThan(boots[x.Node]) { // its answers would keep the earlier boot logged in
			continue
		}
		if p := &peers[i]; p.Self {
			e.Beats.RecordContact(x.Node, x.Number, now)
		} else if p.LastContact >= 0 {
			e.Beats.RecordContact(x.Node, x.Number, now.Add(-p.LastContact))
		}
	}
}

// CountLate counts a heartbeat that came after a silence of more than half of the expiry time.
func (e *Expiry) CountLate(session uint64, silent time.Duration) {
	if silent <= e.Settings.Expiry/2 {
		return
	}
	var x member.Session
	e.View(func(s *state.State) { x, _ = s.Members().Session(session) })
	if x.Node != "" {
		e.Metrics.HeartbeatsLate.WithLabelValues(x.Node).Inc()
	}
}
