//go:build e2e

package session_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"lock_gulmd/client/internal/session"
)

// reports checks what Valid and a new Context say of a lock.
func (p pair) reports(l *session.Lock, want error) {
	p.t.Helper()
	p.matches(l.Valid(), want)
	p.matches(context.Cause(l.Context()), want)
}

// failingUpgrades end with context.DeadlineExceeded while another node holds the resource.
var failingUpgrades = []func(pair, *session.Lock) error{
	func(p pair, l *session.Lock) error {
		return l.Convert(p.within(time.Second), session.EX, session.DemoteOnDeadlock)
	},
	func(p pair, l *session.Lock) error {
		return l.Convert(p.t.Context(), session.EX, session.DemoteOnDeadlock, session.WithTimeout(time.Second))
	},
}

func TestDemoted_UntilAConversionSucceeds(t *testing.T) {
	for _, upgrade := range failingUpgrades {
		withAndWithout(t, oneServer, func(t *testing.T, p pair) {
			theirs, l := p.lock(p.other, session.PR), p.lock(p.own, session.PR)
			work := l.Context()
			if err := upgrade(p, l); errors.Is(err, session.ErrDemoted) || work.Err() != nil {
				t.Errorf("without a deadlock: %v, context: %v", err, context.Cause(work))
			}
			p.reports(l, nil)

			upgraded := inBackground(func() error { return theirs.Convert(t.Context(), session.EX) })
			p.matches(upgrade(p, l), context.DeadlineExceeded, session.ErrDemoted)
			p.must(<-upgraded)
			p.matches(context.Cause(work), session.ErrDemoted)
			p.reports(l, session.ErrDemoted)
			p.matches(l.TryConvert(t.Context(), session.PR), session.ErrTryFailed)
			p.reports(l, session.ErrDemoted)

			p.must(theirs.Unlock())
			p.must(l.Convert(t.Context(), session.PR))
			p.reports(l, nil)
		})
	}
}

func TestDemoted_AbandonedDowngrade(t *testing.T) {
	withAndWithout(t, oneServer, func(_ *testing.T, p pair) {
		l := p.lock(p.own, session.EX)
		work := l.Context()
		p.c.Net.SetDelay(p.c.Master(), "n1", 200*time.Millisecond, 0)
		p.matches(l.Convert(p.within(50*time.Millisecond), session.PR), context.DeadlineExceeded, session.ErrDemoted)
		p.matches(context.Cause(work), session.ErrDemoted)
		p.reports(l, session.ErrDemoted)
		time.Sleep(time.Second)
		p.reports(l, session.ErrDemoted)

		p.must(l.Unlock())
		p.matches(l.Valid(), session.ErrNotHeld)
		p.matches(context.Cause(l.Context()), session.ErrUnlocked)
		p.reports(p.lock(p.own, session.PR), nil)
	})
}

func TestDemoted_UntilTheServersSayOtherwise(t *testing.T) {
	withPair(t, oneServer, session.JoinOptions{}, func(t *testing.T, p pair) {
		p.lock(p.other, session.PR)
		l := p.lock(p.own, session.PR)
		p.c.Net.SetDelay(p.c.Master(), "n1", 200*time.Millisecond, 0)
		p.matches(failingUpgrades[0](p, l), context.DeadlineExceeded, session.ErrDemoted)
		p.reports(l, session.ErrDemoted)
		time.Sleep(time.Second)
		p.reports(l, nil)

		work := l.Context() // a weaker mode that the caller gets as requested is no demotion
		p.must(errors.Join(l.Convert(t.Context(), session.CR), l.Weaken(session.NL, nil), work.Err(), l.Valid()))
	})
}
