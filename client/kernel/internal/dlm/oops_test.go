package dlm

import (
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// withSysctl gives the machine kernel.panic_on_oops with this value.
func (m *testMachine) withSysctl(value string) {
	m.change(func() { m.dirs[path.Dir(panicOnOops)], m.files[panicOnOops] = true, value })
}

func (m *testMachine) wantSysctl(when, want string, logged int) {
	m.w.t.Helper()
	time.Sleep(time.Second) // the kernel's recovery ends
	if got, err := m.ReadFile(panicOnOops); got != want {
		m.w.t.Errorf("%s: kernel.panic_on_oops is %q (%v), want %s", when, got, err, want)
	}
	if got := strings.Count(m.logged.String(), "kernel.panic_on_oops set"); got != logged {
		m.w.t.Errorf("%s: the change is logged %d times, want %d", when, got, logged)
	}
}

func TestPanicOnOops_IsSetBeforeTheFirstLockspaceStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		m := w.machines[1]
		m.withSysctl("0")
		w.onStart = func() {
			if m.files[panicOnOops] != "1" {
				t.Error("a lockspace starts in a kernel that would survive an oops")
			}
		}
		m.start()
		defer m.crash()
		m.wantSysctl("without a lockspace", "0", 0)
		m.mount("a")
		m.wantSysctl("after the first mount", "1", 1)
		m.mount("b")
		m.umount("a")
		m.umount("b")
		m.wantSysctl("after the last unmount", "1", 1)
	})
}

// The first process stands for a release without the setting, too.
func TestPanicOnOops_OffUntilAProcessWithItTakesOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWorld(t, 1).machines[1]
		m.withSysctl("0")
		m.survivesOops = true
		m.start()
		defer m.crash()
		m.mount("a")
		m.wantSysctl("with the setting off", "0", 0)

		m.daemon.Close()
		m.survivesOops = false
		m.start()
		m.wantSysctl("after the takeover", "1", 1)

		m.daemon.Close()
		m.survivesOops = true
		m.start()
		m.wantSysctl("with the setting off again", "1", 1)
	})
}

func TestPanicOnOops_FailureIsLoggedAndStopsNoMount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWorld(t, 1).machines[1]
		m.start()
		defer m.crash()
		m.mount("a")
		if log := m.logged.String(); !strings.Contains(log, `level=WARN msg="cannot set kernel.panic_on_oops`) {
			t.Errorf("no warning in the log:\n%s", log)
		}
		m.withSysctl("0")
		m.mount("b")
		m.wantSysctl("after the next mount", "1", 1)
	})
}
