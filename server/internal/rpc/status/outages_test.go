package status

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"
)

func TestOutages_AreMeasuredFromTheLastMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o outages
		for _, look := range []struct {
			after time.Duration
			term  uint64
		}{{time.Minute, 4}, {time.Second, 4}, {25 * time.Second, 7}, {time.Second, 7}, {time.Second, 8}} {
			time.Sleep(look.after)
			o.noteMaster(look.term)
		}
		if got, want := o.byTerm(), (map[uint64]int64{7: 25_000, 8: 1000}); !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		for term := range uint64(maxOutages) {
			o.noteMaster(9 + term)
		}
		if got := o.byTerm(); len(got) != maxOutages || got[8] != 0 {
			t.Errorf("the oldest terms are kept: %v", got)
		}
	})
}

func TestOutages_MasterCountsAfterAFreezeOnlyIfItLasts(t *testing.T) {
	for looks, want := range map[int]int64{2: 23_000, 10: 1000} {
		synctest.Test(t, func(t *testing.T) {
			var o outages
			o.noteMaster(4)
			time.Sleep(21 * time.Second)
			for range looks {
				o.noteMaster(4)
				time.Sleep(time.Second)
			}
			if o.noteMaster(5); o.byTerm()[5] != want {
				t.Errorf("after %d looks: %v, want %d", looks, o.byTerm(), want)
			}
		})
	}
}
