//go:build e2e

package agenttest

import (
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
)

// What is appended to the disk of a machine.
const (
	victimWrite = "w" // by the machine's application
	grantMark   = "G" // by the next holder of its lock
)

// state is the true state of a machine. Each device reports it in its own words.
type state string

const (
	running   state = "running"   // the first boot: its application writes
	paused    state = "paused"    // frozen in memory; a power-on does nothing
	sleeping  state = "sleeping"  // suspended to RAM by the guest; a power-on does nothing
	suspended state = "suspended" // saved to disk by the hypervisor; a power-on resumes it
	off       state = "off"
	rebooted  state = "rebooted" // a later boot, which holds no lock and writes nothing
	missing   state = "missing"  // only reported: the device does not know the machine
)

// request is what a device is asked about a machine. Logins and discovery are not requests: they change nothing.
type request string

const (
	query    request = "query"
	powerOff request = "off"
	powerOn  request = "on"
	message  request = "message" // written to an SBD slot
)

// machine is a node that holds a lock, and an application that writes to a disk under that lock.
type machine struct {
	scenario
	t    *testing.T
	name string
	// granted is closed when the next holder has the lock, and has marked the disk.
	granted chan struct{}
	// catchUp, if not nil, makes the device do what is due by now. It must be called without mu.
	catchUp func()

	// Set before the machine fails.
	host   *localcluster.Machine
	disk   *os.File
	writer *localcluster.Process

	mu       sync.Mutex
	state    state
	hidden   bool // the device does not know the machine, which runs on
	failed   bool // requests are recorded from then on
	requests []request
	held     func(effect bool) // ends the request that is held, nil if none is
}

// serve records a request, and calls effect with mu locked. The request that the scenario holds blocks until
// release, which decides whether effect is called.
func (m *machine) serve(r request, effect func()) {
	m.mu.Lock()
	if m.failed {
		m.requests = append(m.requests, r)
	}
	if !m.failed || len(m.requests) != m.holdAt {
		defer m.mu.Unlock()
		effect()
		return
	}
	released := make(chan struct{})
	m.held = func(takesEffect bool) {
		if takesEffect {
			effect()
		}
		close(released)
	}
	m.mu.Unlock()
	select {
	case <-released:
	case <-m.t.Context().Done():
	}
}

// release ends the request that is held, if any, and holds no later one. It reports whether the fence still waited for
// it. On a very slow host the agent has timed out instead. The request is then dropped, since the settle time may be over.
func (m *machine) release() (interrupted bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.held != nil {
		interrupted = len(m.requests) == m.holdAt
		m.held(m.takesEffect && interrupted)
	}
	m.held, m.holdAt = nil, 0
	return interrupted
}

// power serves a request to a power switch or hypervisor, and returns the state that the request found. That is
// missing for a request that was dropped.
func (m *machine) power(r request) state {
	found := make(chan state, 1)
	m.serve(r, func() {
		if m.hidden {
			return
		}
		found <- m.state
		switch {
		case r == powerOff && m.vanishes:
			m.hidden, m.vanishes = true, false
		case r == powerOff && m.slowStop:
		case r == powerOff:
			m.enter(off)
		case r == powerOn && m.state == off:
			m.enter(rebooted)
		case r == powerOn && m.state == suspended:
			m.enter(running)
		}
	})
	select {
	case s := <-found:
		return s
	default:
		return missing
	}
}

// enter changes the state, and does to the processes what the hardware would. mu must be locked.
func (m *machine) enter(s state) {
	m.state = s
	var err error
	switch s {
	case running:
		err = m.writer.Signal(syscall.SIGCONT)
		m.awaitWrite()
	case paused, sleeping, suspended:
		err = m.writer.Signal(syscall.SIGSTOP)
	case off, rebooted:
		err = m.host.PowerCut()
	}
	if err != nil && m.t.Context().Err() == nil {
		m.t.Errorf("%v: enter the state %s: %v", m, s, err)
	}
}

// awaitWrite waits for the next write, so that no count depends on when the application is scheduled.
func (m *machine) awaitWrite() {
	before := m.readDisk()
	for began := time.Now(); m.readDisk() == before && m.t.Context().Err() == nil; time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > proctest.Deadline {
			m.t.Errorf("%v runs and does not write", m)
			return
		}
	}
}

func (m *machine) readDisk() string {
	text, err := os.ReadFile(m.disk.Name())
	if err != nil {
		m.t.Error(err)
	}
	return string(text)
}

// fail stops the heartbeats for good, as a network partition does, and brings the machine into the scenario's state.
func (m *machine) fail() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.host.Node().Signal(syscall.SIGSTOP); err != nil {
		m.t.Fatalf("%v: %v", m, err)
	}
	m.failed, m.hidden = true, m.failsAs == missing
	if !m.hidden {
		m.enter(m.failsAs)
	}
}

// markGrant is the first write of the next holder.
func (m *machine) markGrant() {
	if m.catchUp != nil {
		m.catchUp()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.disk.WriteString(grantMark); err != nil {
		m.t.Error(err)
	}
	// A machine that can still be resumed is resumed now, as an operator might do at any time.
	if m.state != off && m.state != rebooted {
		m.enter(running)
	}
	close(m.granted)
}

func (m *machine) isGranted() bool {
	select {
	case <-m.granted:
		return true
	default:
		return false
	}
}

// lateWrites counts the writes of the machine after the grant.
func (m *machine) lateWrites() int {
	_, late, _ := strings.Cut(m.readDisk(), grantMark)
	return strings.Count(late, victimWrite)
}

// snapshot is a machine at one moment.
type snapshot struct {
	state    state
	hidden   bool
	holding  bool
	requests []request
}

func (m *machine) now() snapshot {
	m.mu.Lock()
	defer m.mu.Unlock()
	return snapshot{m.state, m.hidden, m.held != nil, slices.Clone(m.requests)}
}

func (m *machine) String() string { return m.name + " (" + m.title + ")" }
