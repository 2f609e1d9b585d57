package lock

import (
	"iter"

	"lock_gulmd/server/internal/state/reason"
)

// spentFlags do not matter for what a lock holds or blocks once their request is granted. The others stay in effect until the
// next conversion, which a new flag must be assumed to do, too.
const spentFlags = NoQueue | ValBlk | QueCvt | IvValBlk | ConvDeadlk | NoDlckWt | Expedite | NoQueueBast | HeadQue | NoOrder |
	AltPR | AltCW | Timeout

// Settled is a granted lock with nothing outstanding: a conversion to its own mode without flags would only renew its token.
type Settled struct {
	ID        ID
	Lockspace uint32
	// Name belongs to the table.
	Name  []byte
	Mode  Mode
	Token uint64
}

// Settled returns the settled locks of a session, in the order in which they came. It also works on a clone.
func (t *Table) Settled(s Session) iter.Seq[Settled] {
	return func(yield func(Settled) bool) {
		o := t.session(s)
		if o == nil {
			return
		}
		for slot := o.locks.head; slot != 0; slot = t.locks.Get(slot).after {
			l := t.locks.Get(slot)
			r := t.resources.Get(l.resource)
			if r.contention != 0 || r.role != RoleOrdinary { // a lock that is queued itself counts as contention
				continue
			}
			if l.blocking != 0 || l.denied != reason.None || l.status != 0 || l.flags&^(spentFlags|keptFlags) != 0 {
				continue
			}
			if !yield(Settled{ID: l.id, Lockspace: r.lockspace, Name: t.nameOf(r), Mode: l.granted, Token: l.token}) {
				return
			}
		}
	}
}

// Unacknowledged returns the events of a session's requests that have ended and whose numbers are in use until it acknowledges that.
func (t *Table) Unacknowledged(s Session) []Event {
	var events []Event
	if o := t.session(s); o != nil {
		for e := range o.unacknowledged.All {
			events = append(events, e.event(s))
		}
	}
	return events
}
