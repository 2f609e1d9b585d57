package member

import "testing"

// realOutlet has a number as its plug, like the records beside it.
var realOutlet = Outlet{Device: "disk", Plug: "7", Print: "00c0ffee00c0ffee", Power: "answers", Stamp: 1000}

func TestFinding_storedForm(t *testing.T) {
	on := Outlet{Print: "found/on", Plug: "7", Power: "answers", Stamp: 1000}
	off := Outlet{Print: "found/off", Plug: "12", Power: "answers", Stamp: 2000}
	if got := FoundOn.Outlet(7, 1000); got != on {
		t.Errorf("got %+v, want %+v", got, on)
	}
	if got := FoundOff.Outlet(12, 2000); got != off {
		t.Errorf("got %+v, want %+v", got, off)
	}

	for _, tt := range []struct {
		outlets     []Outlet
		finding     Finding
		incarnation uint64
		want        bool
	}{
		{[]Outlet{off, on, realOutlet}, FoundOn, 7, true},
		{[]Outlet{off, on, realOutlet}, FoundOff, 12, true},
		{[]Outlet{off, on, realOutlet}, FoundOn, 12, false},
		{[]Outlet{off, on, realOutlet}, FoundOff, 7, false},
		{[]Outlet{realOutlet}, FoundOn, 7, false},
		{nil, FoundOn, 0, false},
	} {
		n := &Node{Ledger: Ledger{Outlets: tt.outlets}}
		if got := tt.finding.IsOf(n, tt.incarnation); got != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}

func TestSBDOutlet_storedForm(t *testing.T) {
	answered := Outlet{Device: "disk", Print: "00c0ffee00c0ffee/sbd", Plug: "41", Power: "answers", Stamp: 1000}
	withdrawn := Outlet{Device: "disk", Print: "00c0ffee00c0ffee/sbd", Plug: "0", Power: "answers", Stamp: 2000}
	if got := SBDOutlet("disk", "00c0ffee00c0ffee", 41, 1000); got != answered {
		t.Errorf("got %+v, want %+v", got, answered)
	}
	if got := SBDOutlet("disk", "00c0ffee00c0ffee", 0, 2000); got != withdrawn {
		t.Errorf("got %+v, want %+v", got, withdrawn)
	}

	var l Ledger
	for _, step := range []struct {
		seen Outlet
		want uint64
	}{{realOutlet, 0}, {answered, 41}, {withdrawn, 0}} {
		l.see(step.seen, true)
		if got := l.SBDSession("disk", "00c0ffee00c0ffee"); got != step.want {
			t.Errorf("after %+v: session %d, want %d", step.seen, got, step.want)
		}
		if got := l.SBDSession("other", "00c0ffee00c0ffee"); got != 0 {
			t.Errorf("after %+v: another device has session %d", step.seen, got)
		}
	}
}
