package lock

import (
	"fmt"
	"testing"

	"lock_gulmd/server/internal/state/reason"
)

// storyTally counts what the stories show: each flag of each kind of request, and each cell of
// the table of value blocks, has one.
type storyTally map[string]int

// heldMode returns the mode in which the lock of a command is held, modes if it is not.
func (p *player) heldMode(c *command) Mode {
	if c.verb != "convert" && c.verb != "unlock" {
		return modes
	}
	slot := p.table.findLock(c.session(), c.id())
	if slot == 0 || p.table.locks.Get(slot).queue != QueueGranted {
		return modes
	}
	return p.table.locks.Get(slot).granted
}

// note counts one request, unless it was impossible; its lock held a mode before.
func (s storyTally) note(c *command, before Mode, r Reply) {
	if r.Outcome == Refused && r.Reason != reason.TryFailed && r.Reason != reason.Deadlock {
		return
	}
	for name, flag := range flagWords {
		if c.flags&flag != 0 {
			s[c.verb+" "+name]++
		}
	}
	if c.flags&Timeout != 0 {
		s[c.verb+" timeout"]++
	}
	if c.flags&ValBlk == 0 {
		return
	}

	switch {
	case r.Outcome == Granted && before == modes:
		s[fmt.Sprintf("value nothing to %v", r.Mode)]++
	case r.Outcome == Granted:
		s[fmt.Sprintf("value %v to %v", before, r.Mode)]++
	case r.Outcome == Unlocked:
		s[fmt.Sprintf("value %v to nothing", before)]++
	}
}

// wantAll fails for each that no story has.
func (s storyTally) wantAll(t *testing.T) {
	t.Helper()
	want := func(what string) {
		if s[what] == 0 {
			t.Errorf("no story has: %s", what)
		}
	}
	for verb, flags := range map[string]Flags{"lock": lockFlags, "convert": convertFlags, "unlock": unlockFlags, "range": rangeFlags} {
		for name, flag := range flagWords {
			if flags&flag != 0 {
				want(verb + " " + name)
			}
		}
		if flags&Timeout != 0 {
			want(verb + " timeout")
		}
	}
	for m := range Mode(modes) {
		want(fmt.Sprintf("value nothing to %v", m))
		want(fmt.Sprintf("value %v to nothing", m))
		for held := range Mode(modes) {
			want(fmt.Sprintf("value %v to %v", held, m))
		}
	}
}
