package proc

import (
	"os"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/proto/host"
)

// BirthMark divides the processes that have started before a moment from the later ones. Start times alone are too coarse for that.
type BirthMark struct {
	// ticks is the time since boot, in the unit of jobtree.Process.Started.
	ticks uint64
	// lastPID is the newest one that the kernel has assigned.
	lastPID int
}

// MarkBirths returns the mark of the present moment.
func MarkBirths() BirthMark {
	const tick = 10 * time.Millisecond // USER_HZ
	load, _ := os.ReadFile("/proc/loadavg")
	text := strings.TrimSpace(string(load))
	lastPID, _ := strconv.Atoi(text[strings.LastIndexByte(text, ' ')+1:]) // without it, the processes of this tick count as later
	return BirthMark{uint64(host.SinceBoot() / tick), lastPID}
}

// IsAfter reports whether a process has started before the mark.
func (m BirthMark) IsAfter(p jobtree.Process) bool {
	if p.Started == m.ticks {
		return p.PID <= m.lastPID
	}
	return p.Started < m.ticks
}
