package programs

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// maxEnding is the limit of SessionRequest.ending.
const maxEnding = 1024

// endOrder is the decision to end the job of a session, together with its program. It is in the record, so the guard of this or the
// next process carries it out. It also ends the minimum hold. The session ends like any other, when its last process has exited.
type endOrder struct {
	// Reason is byOperator or stayedStopped, and At the time since boot from which the job was due.
	Reason   gulmv1.KillReason `json:"reason"`
	At       time.Duration     `json:"at"`
	Operator string            `json:"operator,omitempty"`
}

// EndJob takes an order of the master. It does not wait. An order that is ignored stays out of Ending, so the operator learns of that.
func (p *Programs) EndJob(order *gulmv1.EndOrder) {
	p.inBackground(func() {
		for _, r := range p.List() {
			// The death of a program with another OnEnd would fence the node, or release nothing.
			mayEnd := r.Job != 0 && r.OnEnd == client.ReleaseLocks
			if mayEnd && p.Session(r) == order.GetSession() && !p.isOfEarlierSession(r) {
				p.giveOrder(r, order.GetToken(), endOrder{Reason: byOperator, At: p.kernel.Uptime(), Operator: order.GetOperator()})
			}
		}
	})
}

// giveOrder begins to end the run that has a token, unless the session has gone on to another. The first order stays, so a repetition
// does not restart the grace period.
func (p *Programs) giveOrder(r *Record, token uint64, order endOrder) {
	r.killing.Lock() // a release comes either before this or too late
	mayOweUnlock := false
	err := p.update(r, func() {
		mayOweUnlock = r.History.Run == nil && r.History.hasReleased(token)
		if r.Order.Reason == 0 && p.byID[r.LoginID] == r && !r.History.hasReleased(token) {
			r.Order = order
			r.History.noteToken(token, order.At)
			p.ending.Store(r.Session, true)
		}
	})
	r.killing.Unlock()
	if mayOweUnlock { // the job is over, but a coprocess that was stopped just then still has the lock
		_ = p.kernel.Signal(r.process().InJob(), unix.SIGCONT) // the operator's command repeats the order
	}
	if err != nil {
		p.Log.Warn("order to end a job is not recorded: a restart would cancel it", "process", r, "err", err)
	}
	p.startKill([]*Record{r}, func(k *killing) { k.obeyOrder(p.kernel.Uptime()) })
}

// Ending returns the sessions whose jobs are being ended for an order.
func (p *Programs) Ending() (sessions []uint64) {
	for key := range p.ending.Range {
		if session, ok := key.(uint64); ok && len(sessions) < maxEnding {
			sessions = append(sessions, session)
		}
	}
	slices.Sort(sessions)
	return sessions
}

func (p *Programs) orderOf(r *Record) endOrder {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.Order
}

// obeyOrder signals the processes of a session that has an order. now is the time since boot.
func (k *killing) obeyOrder(now time.Duration) {
	order := k.orderOf(k.r)
	if order.Reason == byOperator {
		k.endGracefully(killOrder{reason: byOperator, program: true}, order.At, now)
	} else if order.Reason != 0 { // it has nothing to clean up, and the SIGCONT that goes with SIGTERM could let its command start
		k.order(killOrder{reason: order.Reason, signal: unix.SIGKILL, program: true})
	}
}
