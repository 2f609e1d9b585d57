package names

import (
	"bytes"
	"strconv"
	"strings"
)

// slotMark stands between the name of a job and the number of a slot.
const slotMark = separator + "slot "

// SlotOf is the inverse of Slots: it returns the job and the slot that a lock stands for. Any other name is its own first slot.
func SlotOf(name string) (job string, slot int) {
	job, number, found := strings.Cut(name, slotMark)
	if !found {
		return name, 1
	}
	slot, err := strconv.Atoi(number)
	if err != nil || slot < 2 || slot > MaxSlots || strconv.Itoa(slot) != number {
		return name, 1
	}
	return job, slot
}

// IsFurtherSlot reports whether a lock stands for a slot other than the first. A job that waits for it also waits for the first.
func IsFurtherSlot(name []byte) bool {
	if !bytes.Contains(name, []byte(slotMark)) { // spares other names the copy
		return false
	}
	_, slot := SlotOf(string(name))
	return slot > 1
}
