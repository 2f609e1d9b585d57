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
