package master

import (
	"context"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

// acknowledge answers heartbeats. A majority has to confirm that this server is the
// master after a heartbeat arrived: a deposed master that wakes up must not tell a node
// that it is safe. Heartbeats wait a moment for others, and all that arrive during one confirmation
// share the next, with all callers of Verify: so the cost does not grow with the number of nodes.
func (e *expiry) acknowledge(ctx context.Context) error {
	slack := timing.SiblingSilence(e.settings.expiry)
	for e.beats.AwaitWork(ctx) {
		pending, confirming := e.beats.TakePending()
		began := time.Now()
		if err := e.verify(ctx); err != nil {
			return err
		}
		e.rounds.record(time.Since(began))
		for _, confirmed := range confirming {
			close(confirmed)
		}
		if len(pending) == 0 {
			continue
		}

		e.recordServerContacts(e.beats.ServerSessions())
		e.beats.AcknowledgeSafe(pending, slack, e.sendAck)
		e.beats.AskSiblings(slack, e.askForBeat)
	}
	return nil
}

// recordServerContacts takes the answers of the other servers to the replicated log as
// signs of life of their sessions, which are the given ones.
func (e *expiry) recordServerContacts(sessions []member.Session) {
	if len(sessions) == 0 {
		return
	}
	now, ages := time.Now(), e.serverContacts()
	for _, x := range sessions {
		if age, ok := ages[x.Node]; ok {
			e.beats.RecordContact(x.Node, x.Number, now.Add(-age))
		}
	}
}

// countLate counts a heartbeat that came after a silence of more than half of the expiry time.
func (e *expiry) countLate(session uint64, silent time.Duration) {
	if silent <= e.settings.expiry/2 {
		return
	}
	var x member.Session
	e.view(func(s *state.State) { x, _ = s.Members().Session(session) })
	if x.Node != "" {
		e.metrics.HeartbeatsLate.WithLabelValues(x.Node).Inc()
	}
}
