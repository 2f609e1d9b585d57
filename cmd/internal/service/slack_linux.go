package service

import (
	"os"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// SetTimerSlack gives all threads this slack; later ones inherit it. A binary with cgo needs CAP_SYS_NICE for that, or the unit's setting.
func SetTimerSlack(slack time.Duration) {
	if _, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(slack), 0); errno == 0 {
		return
	}
	done := map[string]bool{}
	for before := -1; len(done) > before; { // until no thread has begun meanwhile
		before = len(done)
		threads, _ := os.ReadDir("/proc/self/task")
		for _, t := range threads {
			_ = os.WriteFile("/proc/"+t.Name()+"/timerslack_ns", strconv.AppendInt(nil, slack.Nanoseconds(), 10), 0) // only speed depends on it
			done[t.Name()] = true
		}
	}
}
