package console

import (
	"fmt"
	"slices"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// tellClaims writes each claim as text.
func tellClaims(claims []Claim) (out []string) {
	for _, c := range claims {
		out = append(out, fmt.Sprintf("%s %s (%s) trouble=%v", c.Node, c.Doing, c.Note, c.Trouble))
	}
	return out
}

func TestLockPanel_RangesOfFailedAndStoppedHoldersAreTrouble(t *testing.T) {
	file := &gulmv1.RangeFile{Lockspace: "s", Name: []byte("f"), Ranges: []*gulmv1.RangeLock{
		{Node: "n1", Session: 1, Mode: gulmv1.Mode_MODE_PR, Retained: true, HeldFor: "fence of node n1"},
		{Node: "n2", Session: 2, Mode: gulmv1.Mode_MODE_PR},
		{Node: "n3", Session: 3, Mode: gulmv1.Mode_MODE_PR},
	}}
	cfg := sources(&gulmv1.StatusReply{Nodes: []*gulmv1.Node{{Name: "n2", Sessions: []*gulmv1.Session{{Session: 2, Stopped: true}}}}})
	cfg.Named = func(string, []byte, int64) ([]*gulmv1.Resource, []*gulmv1.RangeFile) {
		return nil, []*gulmv1.RangeFile{file}
	}
	want := []string{"n1 holds PR (the lock waits for fence of node n1) trouble=true", "n2 holds PR and is stopped () trouble=true", "n3 holds PR () trouble=false"}
	if got := tellClaims(ask(t, cfg, "panel="+newName("s", "f").Panel).Lock.Held); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLockPanel_ConvertingHolderHoldsAndWaits(t *testing.T) {
	r := held("s", "r")
	r.Locks = append(r.Locks, lockOf("n2", 2, 1, 0, gulmv1.Queue_QUEUE_CONVERTING, 1))
	r.Locks[0].Granted, r.Locks[0].Requested, r.Locks[1].Granted = gulmv1.Mode_MODE_PR, gulmv1.Mode_MODE_PR, gulmv1.Mode_MODE_PR
	panel := ask(t, sources(&gulmv1.StatusReply{}, r), "panel="+newName("s", "r").Panel).Lock
	if got := tellClaims(panel.Held); !slices.Equal(got, []string{"n1 holds PR () trouble=false", "n2 holds PR () trouble=false"}) || panel.Held[1].SinceMs != 0 {
		t.Errorf("held by %+v", panel.Held)
	}
	if got := tellClaims(panel.Queue); !slices.Equal(got, []string{"n2 wants EX () trouble=false"}) || panel.Queue[0].SinceMs == 0 {
		t.Errorf("the queue is %+v", panel.Queue)
	}
}

func TestLockPanel_ChainNamesADeadlockAndDoesNotRepeat(t *testing.T) {
	for _, size := range []uint64{2, maxChain + 5} {
		var ring []*gulmv1.Resource // each holder waits for the next lock
		for i := range size {
			holder, waiter := 1+i, 1+(i+size-1)%size
			ring = append(ring, &gulmv1.Resource{Lockspace: "s", Name: fmt.Append(nil, "r", i), Locks: []*gulmv1.Lock{
				lockOf(fmt.Sprint("n", holder), holder, 1, 7, gulmv1.Queue_QUEUE_GRANTED),
				lockOf(fmt.Sprint("n", waiter), waiter, 2, 7, gulmv1.Queue_QUEUE_WAITING, holder),
			}})
		}
		chain := ask(t, sources(&gulmv1.StatusReply{}, ring...), "panel="+newName("s", "r0").Panel).Lock.Chain
		links := min(size, maxChain)
		if uint64(len(chain)) != links || chain[links-1].Note != fmt.Sprintf("and waits for r%d (deadlock)", links%size) {
			t.Errorf("%d locks: %+v", size, chain)
		}
	}
}
