package nodewait_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/kernel/internal/nodewait"
	"lock_gulmd/client/machine"
)

// TestList: a wait from before the login is shown, keeps its age when its text changes, and ends.
func TestList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var list nodewait.List
		var shown []machine.NodeWait
		first, second := nodewait.Key{Kind: machine.WaitFcntl}, nodewait.Key{Kind: machine.WaitRecovery, Lockspace: "a"}
		began := time.Now()
		list.Track(first, "read", errors.New("one"))
		list.ShowWith(func(all []machine.NodeWait) { shown = all })
		if len(shown) != 1 {
			t.Fatalf("at first: %+v", shown)
		}

		time.Sleep(time.Minute)
		list.Set(second, "replay")
		list.Track(first, "read", errors.New("two"))
		if len(shown) != 2 || shown[0].Text != "read: two" || !shown[0].Since.Equal(began) || shown[1].Lockspace != "a" {
			t.Errorf("after a change: %+v", shown)
		}
		list.Track(first, "read", nil)
		list.Clear(second)
		if len(shown) != 0 {
			t.Errorf("at last: %+v", shown)
		}
	})
}
