package lock

import (
	"fmt"
	"strings"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/retained"
)

// displays show the table.
var displays = map[string]func(*Table, *command) string{
	"changed": func(t *Table, c *command) string { return showEvents("", t.Changed(c.session(), c.number(1), nil)) },
	"show": func(t *Table, c *command) string {
		r, ok := t.resource(c.space, []byte(c.word(0)))
		ranges := showRanges(t, c)
		if !ok && ranges == "" {
			return "no such resource\n"
		}
		return showResource(&r) + ranges
	},
	"spaces": func(t *Table, _ *command) string {
		var b strings.Builder
		for sp := range t.Spaces(0) {
			fmt.Fprintf(&b, "%d %.20q(%d) members %v", sp.Number, sp.Name, len(sp.Name), sp.Members)
			showIf(&b, sp.ValueLen != 0, " length %d", sp.ValueLen)
			showIf(&b, sp.Policy != retained.PolicyFence, " policy %d", sp.Policy)
			showIf(&b, sp.Lease != 0, " lease %d ms", sp.Lease)
			showIf(&b, sp.KeepValues, " keep")
			showIf(&b, sp.FairRanges, " fair")
			b.WriteByte('\n')
		}
		return b.String()
	},
	"counts": func(t *Table, _ *command) string {
		n := t.Counts()
		return fmt.Sprintf("%d locks, %d converting, %d waiting, %d resources, %d lockspaces, %d ranges\n",
			n.Locks, n.Converting, n.Waiting, n.Resources, n.Lockspaces, n.Ranges.Ranges)
	},
	"retained": func(t *Table, _ *command) string {
		var b strings.Builder
		for _, e := range t.retained.All() {
			fmt.Fprintf(&b, "entry %d: node %s, session %d, lockspace %d, holds %d", e.Number, e.Node, e.Session, e.Lockspace, t.HeldByEntry(e.Number))
			showIf(&b, e.JID != retained.NoJournal, ", journal %d", e.JID)
			b.WriteString(", waits for")
			for _, name := range conditionNames {
				showIf(&b, e.Until&conditionWords[name] != 0, " %s", name)
			}
			b.WriteByte('\n')
		}
		return b.String()
	},
	"watched": func(t *Table, _ *command) string {
		var b strings.Builder
		t.Watch(0, func(w Watching) bool {
			fmt.Fprintf(&b, "%d/%d since %d owner %d timeout %d", w.Session, w.ID, w.Since, w.Owner, w.Timeout)
			showIf(&b, w.Range, ", a range")
			b.WriteByte('\n')
			return true
		})
		return b.String()
	},
	"waits": func(t *Table, c *command) string {
		var b strings.Builder
		t.WalkWaits(10, false, func(v *View) bool {
			for i := range v.Waits {
				if string(v.Name) == c.word(0) && v.Lockspace == c.space {
					b.WriteString(showWait(&v.Waits[i]) + "\n")
				}
			}
			return true
		})
		return b.String()
	},
	"deadlocks": func(t *Table, c *command) string {
		cycles, complete := t.Deadlocks(1<<16, c.optional(0) == "all")
		if !complete {
			c.err = fmt.Errorf("the search was cut short")
		}
		text := ""
		for i := range cycles {
			text += showCycle(&cycles[i])
		}
		if len(cycles) == 0 {
			return "none\n"
		}
		return text
	},
	"resolve": resolve,
}

// conditionWords are what retained locks wait for, conditionNames their order.
var (
	conditionNames = []string{"fence", "operator", "journal", "drop", "adoption"}
	conditionWords = map[string]retained.Condition{
		"fence": retained.Fence, "operator": retained.Operator, "journal": retained.Journal, "drop": retained.Drop, "adoption": retained.Adoption,
	}
)

// resolve does what a master does.
func resolve(t *Table, c *command) string {
	var b strings.Builder
	for range 100 {
		cycles, _ := t.Deadlocks(1<<16, false)
		denied := false
		for i := range cycles {
			d, ok := cycles[i].Denial()
			if ok && !t.Deny(d) {
				c.err = fmt.Errorf("the cycle is not confirmed: %s", showCycle(&cycles[i]))
			}
			denied = denied || ok
			b.WriteString(showEvents("  ", t.TakeEvents()))
		}
		if !denied {
			b.WriteString(strings.Repeat("a deadlock without a victim\n", len(cycles)))
			return b.String()
		}
	}
	c.err = fmt.Errorf("there are deadlocks again and again")
	return ""
}

// showIf writes what only some have.
func showIf(b *strings.Builder, show bool, format string, args ...any) {
	if show {
		fmt.Fprintf(b, format, args...)
	}
}

func showReply(r Reply) string {
	switch r.Outcome {
	case Refused:
		return fmt.Sprintf("refused %v\n%s", r.Reason, showConflicts(&r))
	case Granted:
		return fmt.Sprintf("granted %v token %d%s\n", r.Mode, r.Token, showGrant(r.Status, r.Value))
	case Queued:
		return fmt.Sprintf("queued %v\n", r.Mode)
	case Unlocked:
		return "unlocked\n"
	case Cancelled:
		return fmt.Sprintf("cancelled %v token %d\n", r.Mode, r.Token)
	case Joined:
		return fmt.Sprintf("joined %d\n", r.Number)
	case Left:
		return "left\n"
	default:
		return fmt.Sprintf("outcome %d\n", r.Outcome)
	}
}

// showConflicts shows what a test or a query found.
func showConflicts(r *Reply) string {
	var b strings.Builder
	for _, c := range r.Conflicts {
		fmt.Fprintf(&b, "  %s has %s\n", showRangeOwner(c.Owner), showSpan(c.Span))
	}
	for _, h := range r.Holders {
		fmt.Fprintf(&b, "  %d/%d holds %v", h.Session, h.ID, h.Mode)
		showIf(&b, h.Owner != 0, ", owner %d", h.Owner)
		showIf(&b, h.Retained, ", retained")
		b.WriteByte('\n')
	}
	return b.String()
}

// showGrant shows what a grant says besides its mode and token.
func showGrant(s Status, value []byte) string {
	var b strings.Builder
	showIf(&b, s&Demoted != 0, ", demoted")
	showIf(&b, s&ValNotValid != 0, ", value not valid")
	showIf(&b, s&AltMode != 0, ", another mode")
	showIf(&b, value != nil, ", value %q", strings.TrimRight(string(value), "\x00"))
	return b.String()
}

func showEvents(indent string, events []Event) string {
	var b strings.Builder
	for _, e := range events {
		fmt.Fprintf(&b, "%s%d/%d ", indent, e.Session, e.Lock)
		switch e.Kind {
		case EventGranted:
			fmt.Fprintf(&b, "granted %v token %d%s\n", e.Mode, e.Token, showGrant(e.Status, e.Value))
		case EventBlocking:
			fmt.Fprintf(&b, "give way to %v\n", e.Mode)
		case EventDenied:
			fmt.Fprintf(&b, "denied %v, holds %v token %d\n", e.Reason, e.Mode, e.Token)
		}
	}
	return b.String()
}

func showResource(r *ResourceState) string {
	var b strings.Builder
	for i := range r.Locks {
		l := &r.Locks[i]
		showIf(&b, l.Entry != 0, "entry %d: ", l.Entry)
		fmt.Fprintf(&b, "%d/%d ", l.Session, l.ID)
		switch l.Queue {
		case QueueGranted:
			fmt.Fprintf(&b, "holds %v", l.Granted)
		case QueueConverting:
			fmt.Fprintf(&b, "holds %v, wants %v", l.Granted, l.Requested)
		case QueueWaiting:
			fmt.Fprintf(&b, "wants %v", l.Requested)
		}
		showIf(&b, l.Token != 0, ", token %d", l.Token)
		b.WriteString(showGrant(l.Status, nil))
		showIf(&b, l.Denied != 0, ", denied %v", l.Denied)
		showIf(&b, l.Blocking != 0, ", asked for")
		for m := range Mode(modes) {
			showIf(&b, modeSet(l.Blocking).has(m), " %v", m)
		}
		showIf(&b, l.Owner != 0, ", owner %d", l.Owner)
		showIf(&b, l.Timeout != 0, ", for %d ms", l.Timeout)
		showIf(&b, l.Since != 0, ", since %d", l.Since)
		b.WriteByte('\n')
	}
	if r.Value != nil {
		fmt.Fprintf(&b, "value %q, version %d", strings.TrimRight(string(r.Value), "\x00"), r.ValueVersion)
		showIf(&b, r.ValueInvalid, ", not valid")
		b.WriteByte('\n')
	}
	showIf(&b, r.Bypasses != 0, "bypassed %d times\n", r.Bypasses)
	return b.String()
}

// showRanges shows the byte ranges and the flock locks of a file.
func showRanges(t *Table, c *command) string {
	var b strings.Builder
	for f := range t.ranges.Walk() {
		if f.Lockspace != c.space || string(f.Name) != c.word(0) {
			continue
		}
		kind := ""
		if f.Flock {
			kind = "flock "
		}
		for _, r := range f.Ranges {
			fmt.Fprintf(&b, "%s has %s%s\n", showRangeOwner(r.Owner), kind, showSpan(r.Span))
		}
		for _, w := range f.Waits {
			fmt.Fprintf(&b, "%d/%d (owner %d) wants %s%s\n", w.Owner.Session, w.ID, w.Owner.Number, kind, showSpan(w.Span))
		}
	}
	return b.String()
}

func showRangeOwner(o byterange.Owner) string {
	if o.Entry != 0 {
		return fmt.Sprintf("entry %d: %d (owner %d)", o.Entry, o.Session, o.Number)
	}
	return fmt.Sprintf("%d (owner %d)", o.Session, o.Number)
}

func showSpan(s byterange.Span) string {
	kind := [...]string{"read", "write"}[s.Kind]
	if s.End == byterange.Max {
		return fmt.Sprintf("%d- %s", s.Start, kind)
	}
	return fmt.Sprintf("%d-%d %s", s.Start, s.End, kind)
}

func showCycle(c *Cycle) string {
	var b strings.Builder
	for i := range c.Waits {
		fmt.Fprintf(&b, "%s on %s", showWait(&c.Waits[i]), c.Waits[i].Name)
		showIf(&b, i == c.Victim, ", the victim")
		b.WriteByte('\n')
	}
	return b.String()
}

func showWait(w *Wait) string {
	what := "holds " + showWhat(&w.By, w.By.Granted)
	if w.Behind {
		what = "is before it for " + showWhat(&w.By, w.By.Requested)
	}
	return fmt.Sprintf("%s wants %s, %s %s", showClaim(&w.Waiter), showWhat(&w.Waiter, w.Waiter.Requested), showClaim(&w.By), what)
}

// showWhat shows a mode, or a byte range.
func showWhat(c *Claim, m Mode) string {
	if c.Range != nil {
		return showSpan(*c.Range)
	}
	return fmt.Sprint(m)
}

func showClaim(c *Claim) string {
	var b strings.Builder
	fmt.Fprint(&b, c.Session)
	showIf(&b, c.ID != 0, "/%d", c.ID)
	showIf(&b, c.Owner != 0, " (owner %d)", c.Owner)
	showIf(&b, c.Entry != 0, " (entry %d)", c.Entry)
	return b.String()
}
