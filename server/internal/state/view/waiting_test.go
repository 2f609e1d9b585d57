package view

import "testing"

// newStartingPair returns a pair whose view is starting. Only member 2 has finished.
func newStartingPair(t *testing.T, level uint32) *pair {
	p := newPair(t)
	p.SetLevel(level)
	p.Renew(1)
	p.confirm(1, 2, 1, 2, 2)
	p.want(Starting, 0)
	p.TakeEvents()
	return p
}

func TestWaiting_WhatInterruptsAStart(t *testing.T) {
	join := func(p *pair) { p.Enter(1, memberOf(3, 3)) }
	leave := func(p *pair) { p.Leave(1, 2, false) }
	for name, c := range map[string]struct {
		change func(*pair)
		// then is the phase after the start, 0 if the start is interrupted.
		then Phase
	}{
		"join":               {join, Stopping},
		"leave":              {leave, Stopping},
		"both, repeated":     {func(p *pair) { join(p); leave(p); join(p); leave(p) }, Stopping},
		"joiner gives up":    {func(p *pair) { join(p); p.Leave(1, 3, false) }, Ready},
		"joiner ends":        {func(p *pair) { join(p); p.End(3) }, Ready},
		"joiner fails":       {func(p *pair) { join(p); p.Fail(memberOf(3, 3).NodeID) }, 0},
		"leaver ends":        {func(p *pair) { leave(p); p.End(2) }, 0},
		"leaver fails":       {func(p *pair) { leave(p); p.Fail(memberOf(2, 2).NodeID) }, 0},
		"unfinished leaver":  {func(p *pair) { p.Leave(1, 1, false) }, 0},
		"withdrawal":         {func(p *pair) { p.Leave(1, 2, true) }, 0},
		"end of a session":   {func(p *pair) { p.End(2) }, 0},
		"failure after join": {func(p *pair) { join(p); p.Fail(memberOf(1, 1).NodeID) }, 0},
		"renewal after join": {func(p *pair) { join(p); p.Renew(1) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			for _, level := range []uint32{waitLevel - 1, waitLevel} {
				p := newStartingPair(t, level)
				c.change(p)
				if err := p.Check(); err != nil {
					t.Fatal(err)
				}
				if level < waitLevel || c.then == 0 {
					p.want(Stopping, 0)
					continue
				}
				p.want(Starting, 0)
				p.confirm(1)
				p.want(c.then, 0)
			}
		})
	}
}

// A restarted node daemon gives its kernel the list of the repeated phase.
func TestWaiting_RepeatedPhaseHasTheSameList(t *testing.T) {
	p := newStartingPair(t, waitLevel)
	p.Enter(1, memberOf(3, 3))
	p.Leave(1, 2, false)
	for n := range uint32(3) {
		p.Enter(1, memberOf(n+1, uint64(n+1)))
	}
	events := p.TakeEvents()
	if len(events) != 2 {
		t.Fatalf("events %+v, want one for each listed member", events)
	}
	for _, e := range events {
		if e.Phase != Starting || len(e.Members) != 2 || e.Members[1].Number != 2 {
			t.Errorf("event %+v, want a start with members 1 and 2", e)
		}
	}
}
