package dlm

import (
	"testing"
)

func TestUnknownSlots_AreReported(t *testing.T) {
	for _, assigned := range []bool{false, true} {
		c := cannedKernel{}.controller()
		note := c.notes.Lockspaces["data"]
		note.Slots, note.Members[0].Recovered = assigned, true
		if report := c.addUnknownSlots(nil); (len(report) == 1 && report[0].SlotUnknown) == assigned {
			t.Errorf("assigned %v: report %+v", assigned, report)
		}
	}
}
