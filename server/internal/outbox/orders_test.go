package outbox

import (
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestEndJob_OrderWithNowStaysForItsGrant(t *testing.T) {
	slow, now := &gulmv1.EndOrder{Session: 2, Token: 7}, &gulmv1.EndOrder{Session: 2, Token: 7, Now: true}
	nextRun := &gulmv1.EndOrder{Session: 2, Token: 8}
	for _, c := range []struct{ first, second, want *gulmv1.EndOrder }{{slow, now, now}, {now, slow, now}, {now, nextRun, nextRun}} {
		h := NewHub(0)
		o := h.Attach(1, Message{})
		h.EndJob(1, c.first)
		h.EndJob(1, c.second)
		if m, err := woken(t, o); err != nil || len(m.EndJobs) != 1 || m.EndJobs[0] != c.want {
			t.Errorf("%v, then %v: %v, %v", c.first, c.second, m.EndJobs, err)
		}
	}
}
