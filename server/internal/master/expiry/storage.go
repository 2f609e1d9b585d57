package expiry

import "time"

// KernelStorage is a gulmv1.KernelStorage: what one kernel knows of the file system or array of a lockspace.
type KernelStorage struct {
	Journals                uint32
	LegsInSync, LegsWritten uint64
	// Since and Until are the arrivals of the first and the last heartbeat in a row with these legs.
	Since, Until time.Time
}

// keepSince gives the legs that have not changed the time at which they were first reported.
func keepSince(now, before map[string]KernelStorage) {
	for lockspace, s := range now {
		if old, ok := before[lockspace]; ok && old.LegsInSync == s.LegsInSync && old.LegsWritten == s.LegsWritten {
			s.Since = old.Since
			now[lockspace] = s
		}
	}
}
