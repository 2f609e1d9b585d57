package locks

import (
	"errors"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

func TestCallbackQueue_FailureOvertakesNoGrantInALaterDoubt(t *testing.T) {
	want := func(what string, got callback, l *Lock) {
		t.Helper()
		if got.lock != l {
			t.Fatalf("%s: %v, want %v", what, got.lock, l)
		}
	}
	q, l := newCallbackQueue(), &Lock{Claim: &Claim{}}
	q.push(callback{lock: l})
	want("in the first doubt", q.popWhileLost(), nil)
	want("after it", q.pop(), l)
	q.push(callback{kind: resultCallback, lock: l, op: gulmv1.Op_OP_CONVERT})
	q.push(callback{kind: resultCallback, lock: l, err: gulmerr.ErrTimedOut})
	want("in the second doubt", q.popWhileLost(), nil)
}

func TestCallbackQueue_RevokesOnlyGrantsOfTheEndedLocks(t *testing.T) {
	own := &Space{}
	for _, x := range []struct {
		space        *Space
		name         string
		result, want error
	}{
		{own, "a", nil, ErrUnlocked},
		{own, "b", nil, nil},
		{&Space{}, "a", nil, nil},
		{own, "a", gulmerr.ErrDeadlock, gulmerr.ErrDeadlock},
	} {
		q := newCallbackQueue()
		q.push(callback{kind: resultCallback, lock: &Lock{Claim: &Claim{space: x.space, name: x.name}}, op: gulmv1.Op_OP_LOCK, err: x.result})
		q.revoke(own, []byte("a"), ErrUnlocked)
		c := q.pop()
		if err := c.outcome(nil); !errors.Is(err, x.want) {
			t.Fatalf("error is %v, want %v", err, x.want)
		}
	}
}
