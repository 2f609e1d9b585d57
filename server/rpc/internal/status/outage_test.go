//go:build e2e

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
