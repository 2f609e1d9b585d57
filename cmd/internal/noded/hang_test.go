//go:build e2e

package noded

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// hang stops the node daemon of n1 at a step of its end.
type hang struct {
	// at is the step: a command that the servers have stored, or nil for the signal.
	at func(c servertest.StateCommand) bool

	once    sync.Once
	machine *machine // nil until the test wants it to hang
	mu      sync.Mutex
}

func (h *hang) arm(m *machine) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.machine = m
	if h.at == nil {
		m.host.Pause()
	}
}

func (h *hang) onStore(_ string, stored bool, c servertest.StateCommand) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.machine != nil && stored && h.at != nil && h.at(c) {
		h.once.Do(h.machine.host.Pause)
	}
}

// TestStop_HangsWithKeptLocks: the node daemon hangs at any step of its end, and then it is killed, or the
// machine goes off, or is fenced. A lock that a program has left to the machine goes to no other one before that
// machine is fenced or has booted.
func TestStop_HangsWithKeptLocks(t *testing.T) {
	steps := map[string]func(servertest.StateCommand) bool{
		"signal": nil,
		"end of the last program": func(c servertest.StateCommand) bool {
			out, ok := c.(servertest.StateLogout)
			return ok && out.Ended
		},
		"logout without an answer": func(c servertest.StateCommand) bool {
			out, ok := c.(servertest.StateLogout)
			return ok && out.Shutdown
		},
	}
	for step, at := range steps {
		for _, stop := range []string{"stopped", "shut down"} {
			for _, then := range []string{"killed", "off", "nothing"} {
				t.Run(step+"/"+stop+"/"+then, func(t *testing.T) { stopHangs(t, &hang{at: at}, stop == "shut down", then) })
			}
		}
	}
}

func stopHangs(t *testing.T, h *hang, shutdown bool, then string) {
	inKeeping(t, gulmtest.ClusterOptions{OnStore: h.onStore}, func(k *keeping) {
		first, other, m := k.starts("n1"), k.starts("n2"), k.machine("n1")
		if err := first.lock(time.Second); err != nil {
			t.Fatal(err)
		}
		h.arm(m)
		first.kill()
		if shutdown {
			close(m.shutdown)
		} else {
			m.stopDaemon()
		}
		time.Sleep(time.Second)
		switch then {
		case "killed":
			m.killDaemon()
		case "off":
			k.cluster.Node("n1").Kill()
		}

		err := other.lock(time.Minute)
		fenced := len(k.cluster.Power.Calls()) > 0
		if err == nil && !fenced {
			t.Error("another machine has got the lock")
		}
		if then == "killed" && fenced {
			t.Error("a machine is fenced whose node daemon was started again")
		}
		if err == nil {
			return
		}
		if then == "killed" && !shutdown {
			if err := k.starts("n1").lock(time.Second); err != nil {
				t.Errorf("the next program does not get the lock: %v", err)
			}
			return
		}
		k.cluster.Node("n1").Kill()
		k.cluster.Await(time.Minute, "n1 to be off", func() bool { return !k.cluster.Node("n1").Up() })
		synctest.Wait() // the old boot cuts the power on a goroutine of its own, which must not hit the new boot
		k.work.Boot("n1")
		if err := other.lock(time.Minute); err != nil {
			t.Errorf("n1 has booted, and its lock is still held: %v", err)
		}
	})
}
