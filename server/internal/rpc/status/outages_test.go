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
		}{{time.Minute, 4}, {time.Hour, 4}, {25 * time.Second, 7}, {time.Second, 7}, {time.Second, 8}} {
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
