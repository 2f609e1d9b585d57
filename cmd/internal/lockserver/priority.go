package lockserver

import (
	"os"
	"strconv"
	"syscall"
	"time"
)

const (
	// serverNice is the nice value of a server that was started with none.
	serverNice = -10
	// noNice is what the kernel returns for a nice value of 0.
	noNice = 20
	// timerSlack is how late the kernel may end a sleep, so that short ones cause fewer context switches. No request waits for a
	// timer that short. Child processes inherit it, so only the lock server has it: it starts no jobs.
	timerSlack = time.Millisecond
)

// raisePriority lets this process run before ordinary programs, if it may: a master that
// waits for a processor loses its term. A nice value that the process was started with
// stays. Later threads and the fence agents inherit the priority of the thread that starts
// them, so all threads are changed, until there is none left that began meanwhile.
func raisePriority() {
	for changed := true; changed; {
		changed = false
		threads, _ := os.ReadDir("/proc/self/task") // exists on Linux only
		for _, t := range threads {
			id, _ := strconv.Atoi(t.Name())
			if nice, err := syscall.Getpriority(syscall.PRIO_PROCESS, id); err != nil || nice != noNice {
				continue
			}
			if syscall.Setpriority(syscall.PRIO_PROCESS, id, serverNice) != nil {
				return
			}
			changed = true
		}
	}
}
