package status

import (
	"testing"
	"testing/synctest"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

func TestOutage_EndsOnlyWithALastingMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h waitHistory
		for _, c := range []struct {
			kind        diagnosis.Kind
			after, want time.Duration
		}{
			{diagnosis.KindQuorum, 0, 0},
			{diagnosis.KindTakeover, time.Second, time.Second},
			{diagnosis.KindQuorum, 4 * time.Second, 5 * time.Second},
			{diagnosis.KindClientPort, 3 * time.Second, 0},
			{diagnosis.KindQuorum, 3 * time.Second, 0},
		} {
			time.Sleep(c.after)
			w := c.kind.Wait("", 0)
			if h.ageOutage([]*gulmv1.Wait{w}); w.GetAgeMs() != c.want.Milliseconds() {
				t.Errorf("%+v: the age is %d ms", c, w.GetAgeMs())
			}
		}
	})
}

func TestOutage_LastsWhileALeaderDoesNotTakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h waitHistory
		ageAfterFollowing := func() time.Duration {
			for range 10 {
				time.Sleep(time.Second)
				h.prolongOutage()
			}
			w := diagnosis.KindQuorum.Wait("", 0)
			h.ageOutage([]*gulmv1.Wait{w})
			return time.Duration(w.GetAgeMs()) * time.Millisecond
		}
		if first, second := ageAfterFollowing(), ageAfterFollowing(); first != 0 || second != 10*time.Second {
			t.Errorf("the ages are %v and %v", first, second)
		}
	})
}
