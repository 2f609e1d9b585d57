package expiry

import (
	"context"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

// Acknowledge answers heartbeats. A majority has to confirm that this server is the
// master after a heartbeat arrived: a deposed master that wakes up must not tell a node
// that it is safe. Heartbeats wait a moment for others, and all that arrive during one confirmation
// share the next, with all callers of Verify: so the cost does not grow with the number of nodes.
func (e *Expiry) Acknowledge(ctx context.Context) error {
	slack := timing.SiblingSilence(e.Settings.Expiry)
	for e.Beats.AwaitWork(ctx) {
		pending, confirming := e.Beats.TakePending()
		began := time.Now()
		if err := e.Verify(ctx); err != nil {
			return err
		}
		e.Rounds.Record(time.Since(began))
		for _, confirmed := range confirming {
			close(confirmed)
		}
		if len(pending) == 0 {
			continue
		}

		e.recordServerContacts(e.Beats.ServerSessions())
		e.Beats.AcknowledgeSafe(pending, slack, e.streams.Acknowledge)
		e.Beats.AskSiblings(slack, e.streams.AskForBeat)
	}
	return nil
}

// recordServerContacts takes the answers of the other servers to the replicated log as
// signs of life of their sessions, which are the given ones.
func (e *Expiry) recordServerContacts(sessions []member.Session) {
	if len(sessions) == 0 {
		return
	}
	now, ages := time.Now(), e.ServerContacts()
	for _, x := range sessions {
		if age, ok := ages[x.Node]; ok {
			e.Beats.RecordContact(x.Node, x.Number, now.Add(-age))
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
