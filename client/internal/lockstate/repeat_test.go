package lockstate

import (
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestRepeat_OnlyAQueuedRequestThatItsCallerStillWants(t *testing.T) {
	queue := func(l *Lock) { l.Reply(&gulmv1.Reply{Outcome: gulmv1.Outcome_OUTCOME_QUEUED}) }
	lock := func(l *Lock) { l.Begin(Ask{Mode: EX}); queue(l) }
	convert := func(l *Lock) { l.Adopt(PR, nil); lock(l) }
	for name, x := range map[string]struct {
		prepare func(*Lock)
		left    Mode
		want    bool
	}{
		"new lock":             {lock, NL, true},
		"new lock with a mode": {lock, EX, true},
		"conversion":           {convert, PR, true},
		"demoted conversion":   {convert, NL, false},
		"unanswered":           {func(l *Lock) { l.Begin(Ask{Mode: EX}) }, NL, false},
		"canceled":             {func(l *Lock) { lock(l); l.Cancel(false) }, NL, false},
		"recalled":             {func(l *Lock) { l.Recall(PR, Ask{Mode: EX}); queue(l) }, PR, false},
	} {
		var l Lock
		x.prepare(&l)
		before := l
		switch got := l.Repeat(x.left); {
		case got != x.want:
			t.Errorf("%s: repeats: %v", name, got)
		case got && (l.Queued() || !l.Calling()):
			t.Errorf("%s: the call does not wait for a new reply", name)
		case !got && l != before:
			t.Errorf("%s: the lock has changed", name)
		}
	}
}
