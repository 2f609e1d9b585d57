package state

import (
	"fmt"
	"strings"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

const (
	// maxWaitsShown and maxDetail (bytes) bound the text about a deadlock.
	maxWaitsShown = 8
	maxDetail     = 2000
)

// Deny ends what a lock, or a request for a byte range, waits for: as the victim of a
// deadlock, or because its timeout has passed. It does nothing if that wait is over, or the cycle is
// not there any more.
type Deny struct {
	Term    uint64
	Session uint64
	Lock    lock.ID
	Reason  reason.Reason
	// Since is the log index at which the wait began, 0 for any.
	Since uint64
	// Cycle is the deadlock, if it is one.
	Cycle []lock.Step
	// More are waits that end for the same reason, if they are not over.
	More []EndedWait
}

// EndedWait is what a lock waits for, with the fields of Deny.
type EndedWait struct {
	Session uint64
	Lock    lock.ID
	Since   uint64
}

// Fields lists the wait.
func (w *EndedWait) Fields(c *record.Coder) {
	record.Uint(c, 1, &w.Session)
	record.Uint(c, 2, &w.Lock)
	record.Uint(c, 3, &w.Since)
}

// Fields lists the command.
func (d *Deny) Fields(c *record.Coder) {
	record.Uint(c, 1, &d.Term)
	record.Uint(c, 2, &d.Session)
	record.Uint(c, 3, &d.Lock)
	record.Uint(c, 4, &d.Reason)
	record.Uint(c, 5, &d.Since)
	record.List(c, 6, &d.Cycle)
	record.List(c, 7, &d.More)
}

// deny ends waits. Their sessions may be gone and the locks granted meanwhile.
func (s *State) deny(c Deny) Result {
	if c.Term != s.term {
		return Result{Reason: reason.StaleTerm}
	}
	d := lock.Denial{Session: lock.Session(c.Session), ID: c.Lock, Since: c.Since, Reason: c.Reason, Cycle: c.Cycle}
	if waits, ok := s.locks.Explain(c.Cycle); ok {
		d.Detail = s.DescribeCycle(waits)
	}
	denied := s.locks.Deny(d)
	for _, w := range c.More {
		denied = s.locks.Deny(lock.Denial{Session: lock.Session(w.Session), ID: w.Lock, Since: w.Since, Reason: c.Reason}) || denied
	}
	if !denied {
		return Result{Reason: reason.NotHeld}
	}
	return Result{}
}

// DescribeCycle formats a deadlock as text, in up to maxDetail bytes. The text goes into the digest: a change needs a new level.
func (s *State) DescribeCycle(waits []lock.Wait) string {
	waits = lock.Shorten(waits)
	var b strings.Builder
	for i := range waits {
		w := &waits[i]
		if i == maxWaitsShown && len(waits) > i+1 {
			fmt.Fprintf(&b, ", and so on over %d more", len(waits)-i)
			break
		}
		if i > 0 {
			b.WriteString(", which waits for ")
		} else {
			b.WriteString(s.nameOf(&w.Waiter) + " waits for ")
		}
		switch {
		case w.Waiter.Range != nil:
			s.describeRange(&b, w)
		case w.Behind:
			fmt.Fprintf(&b, "%v on %s behind %s, which wants %v there", w.Waiter.Requested, s.resource(w), s.nameOf(&w.By), w.By.Requested)
		default:
			fmt.Fprintf(&b, "%v on %s held in %v by %s", w.Waiter.Requested, s.resource(w), w.By.Granted, s.nameOf(&w.By))
		}
	}

	text := b.String()
	if len(text) > maxDetail {
		text = strings.ToValidUTF8(text[:maxDetail], "") + "..."
	}
	return text
}

// describeRange describes a wait for a byte range.
func (s *State) describeRange(b *strings.Builder, w *lock.Wait) {
	where, how := bytesOf(&w.Waiter)
	fmt.Fprintf(b, "%s of %s (%s) ", where, s.resource(w), how)
	if *w.By.Range == *w.Waiter.Range {
		fmt.Fprintf(b, "held by %s", s.nameOf(&w.By))
		return
	}
	where, how = bytesOf(&w.By)
	fmt.Fprintf(b, "held by %s, which has %s (%s)", s.nameOf(&w.By), where, how)
}

// bytesOf names a range: "bytes 0 to 99", "write".
func bytesOf(c *lock.Claim) (where, how string) {
	how = "read"
	if c.Range.Kind == byterange.Write {
		how = "write"
	}
	switch {
	case c.Flock:
		return "the flock", how
	case c.Range.End == byterange.Max:
		return fmt.Sprintf("bytes %d and on", c.Range.Start), how
	}
	return fmt.Sprintf("bytes %d to %d", c.Range.Start, c.Range.End), how
}

func (s *State) nameOf(p *lock.Claim) string {
	session, known := s.members.Session(uint64(p.Session))
	if !known {
		return fmt.Sprintf("session %d, which has ended", p.Session)
	}
	text := fmt.Sprintf("node %s (session %d", session.Node, p.Session)
	if p.Owner != 0 {
		text += fmt.Sprintf(", owner %d", p.Owner)
	}
	return text + ")"
}

func (s *State) resource(w *lock.Wait) string {
	name := s.locks.Space(w.Lockspace).Name
	if name == "" {
		name = fmt.Sprint(w.Lockspace)
	}
	return strings.ToValidUTF8(name, "\uFFFD") + "/" + names.Quote(string(w.Name))
}
