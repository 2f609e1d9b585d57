package programs

import (
	"testing"
	"time"

	"lock_gulmd/proto/gulmerr"
)

func TestLogout_WithARejectedHoldIsRareAndEndsWithTheHold(t *testing.T) {
	const hold = time.Hour
	attempts := func(err error) (n int) {
		left := hold
		for pause := time.Duration(0); left > 0; left -= pause {
			pause = pauseAfterLogout(err, pause, left)
			n++
		}
		if -left >= retryPeriod {
			t.Errorf("%v: the lock is kept %v too long", err, -left)
		}
		return n
	}
	for _, err := range []error{gulmerr.ErrNodeShare, gulmerr.ErrMaxSessions, gulmerr.ErrInvalid} {
		if n := attempts(err); n < int(hold/maxHoldPause) || n > int(hold/maxHoldPause)+10 {
			t.Errorf("%v: %d attempts", err, n)
		}
	}
	if n := attempts(gulmerr.ErrUnavailable); n != int(hold/retryPeriod) {
		t.Errorf("%d attempts during an outage", n)
	}
}
