package proctest

import (
	"os"
	"strconv"
	"syscall"
	"testing"
)

// SharePriority keeps the lock servers that a test starts at the test's own priority, so that they cannot
// starve it and its nodes. A server raises its priority only if it inherits a nice value of 0, so this process takes 1.
// Benchmarks keep the product's behaviour.
func SharePriority(t testing.TB) {
	if _, benchmark := t.(*testing.B); !benchmark {
		Renice(0, 1)
	}
}

// Renice changes the nice value of all threads of this process that have the value from, as far as it may.
func Renice(from, to int) {
	const offset = 20 // getpriority(2) returns 20 - nice
	for changed := from != to; changed; {
		changed = false // a thread that starts meanwhile may inherit the old value
		threads, _ := os.ReadDir("/proc/self/task")
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			if priority, err := syscall.Getpriority(syscall.PRIO_PROCESS, id); err == nil && offset-priority == from {
				changed = syscall.Setpriority(syscall.PRIO_PROCESS, id, to) == nil || changed
			}
		}
	}
}
