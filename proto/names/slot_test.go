package names

import "testing"

func TestSlotOf_InvertsSlots(t *testing.T) {
	for i, name := range Slots("a b", MaxSlots) {
		if job, slot := SlotOf(name); job != "a b" || slot != i+1 || IsFurtherSlot([]byte(name)) != (i > 0) {
			t.Errorf("%q is slot %d of %q", name, slot, job)
		}
	}
	for _, number := range []string{"", "1", "02", "+2", "101", "2 ", "x"} {
		name := "a" + slotMark + number
		if job, slot := SlotOf(name); job != name || slot != 1 || IsFurtherSlot([]byte(name)) {
			t.Errorf("%q is slot %d of %q", name, slot, job)
		}
	}
}
