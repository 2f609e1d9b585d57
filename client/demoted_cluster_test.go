//go:build e2e

package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"lock_gulmd/client"
)

// reports checks what Valid and a new Context say of a lock.
func (p pair) reports(l *client.Lock, want error) {
	p.t.Helper()
	p.matches(l.Valid(), want)
	p.matches(context.Cause(l.Context()), want)
}

// failingUpgrades end with context.DeadlineExceeded while another node holds the resource.
var failingUpgrades = []func(pair, *client.Lock) error{
	func(p pair, l *client.Lock) error {
		return l.Convert(p.within(time.Second), client.EX, client.DemoteOnDeadlock)
	},
	func(p pair, l *client.Lock) error {
		return l.Convert(p.t.Context(), client.EX, client.DemoteOnDeadlock, client.WithTimeout(time.Second))
	},
}

func TestDemoted_UntilAConversionSucceeds(t *testing.T) {
	for _, upgrade := range failingUpgrades {
		withAndWithout(t, oneServer, func(t *testing.T, p pair) {
			theirs, l := p.lock(p.other, client.PR), p.lock(p.own, client.PR)
			work := l.Context()
			if err := upgrade(p, l); errors.Is(err, client.ErrDemoted) || work.Err() != nil {
				t.Errorf("without a deadlock: %v, context: %v", err, context.Cause(work))
			}
			p.reports(l, nil)

			upgraded := inBackground(func() error { return theirs.Convert(t.Context(), client.EX) })
			p.matches(upgrade(p, l), context.DeadlineExceeded, client.ErrDemoted)
			p.must(<-upgraded)
			p.matches(context.Cause(work), client.ErrDemoted)
			p.reports(l, client.ErrDemoted)
			p.matches(l.TryConvert(t.Context(), client.PR), client.ErrTryFailed)
			p.reports(l, client.ErrDemoted)

			p.must(theirs.Unlock())
			p.must(l.Convert(t.Context(), client.PR))
			p.reports(l, nil)
		})
	}
}

func TestDemoted_AbandonedDowngrade(t *testing.T) {
	withAndWithout(t, oneServer, func(_ *testing.T, p pair) {
		l := p.lock(p.own, client.EX)
		work := l.Context()
		p.c.Net.SetDelay(p.c.Master(), "n1", 200*time.Millisecond, 0)
		p.matches(l.Convert(p.within(50*time.Millisecond), client.PR), context.DeadlineExceeded, client.ErrDemoted)
		p.matches(context.Cause(work), client.ErrDemoted)
		p.reports(l, client.ErrDemoted)
		time.Sleep(time.Second)
		p.reports(l, client.ErrDemoted)

		p.must(l.Unlock())
		p.matches(l.Valid(), client.ErrNotHeld)
		p.matches(context.Cause(l.Context()), client.ErrUnlocked)
		p.reports(p.lock(p.own, client.PR), nil)
	})
}

func TestDemoted_UntilTheServersSayOtherwise(t *testing.T) {
	withPair(t, oneServer, client.JoinOptions{}, func(t *testing.T, p pair) {
		p.lock(p.other, client.PR)
		l := p.lock(p.own, client.PR)
		p.c.Net.SetDelay(p.c.Master(), "n1", 200*time.Millisecond, 0)
		p.matches(failingUpgrades[0](p, l), context.DeadlineExceeded, client.ErrDemoted)
		p.reports(l, client.ErrDemoted)
		time.Sleep(time.Second)
		p.reports(l, nil)

		work := l.Context() // a weaker mode that the caller gets as requested is no demotion
		p.must(errors.Join(l.Convert(t.Context(), client.CR), l.Weaken(client.NL, nil), work.Err(), l.Valid()))
	})
}
