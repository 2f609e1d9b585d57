package soak

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"time"

	"lock_gulmd/cmd/internal/localcluster"
)

const (
	// brief is too short a silence for an expiry, and beyondExpiry long enough, with default settings.
	brief        = 2 * time.Second
	beyondExpiry = 8 * time.Second
)

// fault is one injection of a kind. This file has what all kinds use, and the faults of machines and nodes.
type fault struct {
	*soak
	ctx  context.Context
	rand *rand.Rand
	kind string
	// during are the faults to inject while this one lasts.
	during []step
}

func (f *fault) say(format string, args ...any) {
	f.logf("%s: %s", f.kind, fmt.Sprintf(format, args...))
}

func (f *fault) coin() bool { return f.rand.IntN(2) == 0 }

func (f *fault) pick(names []string) *machine { return f.machines[names[f.rand.IntN(len(names))]] }

func (f *fault) anyNode() *machine { return f.pick(slices.Concat(directNames, nodedNames)) }

// roles returns the master, and the standbys that vote in random order.
func (f *fault) roles() (master *machine, standbys []*machine, err error) {
	name, err := f.Master(f.ctx)
	for _, voter := range f.voters() {
		if voter != name {
			standbys = append(standbys, f.machines[voter])
		}
	}
	f.rand.Shuffle(len(standbys), func(i, j int) { standbys[i], standbys[j] = standbys[j], standbys[i] })
	return f.machines[name], standbys, err
}

func onAnyNode(inject func(*fault, *machine) error) func(*fault) error {
	return func(f *fault) error { return inject(f, f.anyNode()) }
}

// onAnyServer aims half of the faults at the master.
func onAnyServer(inject func(*fault, *machine) error) func(*fault) error {
	return func(f *fault) error {
		master, standbys, err := f.roles()
		if err != nil {
			return err
		}
		if f.coin() {
			f.kind += " (standby)"
			return inject(f, standbys[0])
		}
		f.kind += " (master)"
		return inject(f, master)
	}
}

// untilFenced gives a machine a fault with cause, and waits for its fence.
func (f *fault) untilFenced(m *machine, cause func() error) error {
	before := m.fenceCount()
	m.excuse(true)
	if err := cause(); err != nil {
		return err
	}
	return f.await(f.ctx, recoveryLimit, "the fence of "+m.Name, func(context.Context) error {
		if m.fenceCount() == before {
			return errors.New("the PDU got no off")
		}
		return nil
	})
}

// silence makes a machine silent with cause, briefly or until it is fenced.
func (f *fault) silence(m *machine, cause func() error) error {
	if f.coin() {
		f.say("%s until it is fenced", m.Name)
		return f.untilFenced(m, cause)
	}
	f.say("%s for %v", m.Name, brief)
	m.excuse(true)
	return errors.Join(cause(), sleep(f.ctx, brief))
}

func (f *fault) pause(m *machine) error {
	return errors.Join(f.silence(m, func() error { return m.signal(syscall.SIGSTOP) }), m.signal(syscall.SIGCONT))
}

func (f *fault) isolate(m *machine) error {
	var others []*machine
	for _, other := range f.machines {
		if other != m {
			others = append(others, other)
		}
	}
	var heal func() error
	err := f.silence(m, func() (err error) {
		heal, err = m.partition(others...)
		return err
	})
	return errors.Join(err, heal())
}

func (f *fault) reboot(m *machine) error {
	if f.coin() {
		f.say("%s stays down until it is fenced", m.Name)
		return f.untilFenced(m, func() error { return m.crash(false) })
	}
	f.say("%s boots at once", m.Name)
	return m.crash(true)
}

// partitionLink gives no excuse: a standby forwards the node's stream.
func (f *fault) partitionLink() error {
	master, _, err := f.roles()
	if err != nil {
		return err
	}
	m := f.anyNode()
	f.say("%s and the master %s for %v", m.Name, master.Name, beyondExpiry)
	heal, err := m.partition(master)
	return errors.Join(err, sleep(f.ctx, beyondExpiry), heal())
}

// whenRunning calls hit until it has met a process of the service. A job has none between two runs, and a fault of the
// machine may take it away for a whole recovery.
func (f *fault) whenRunning(v *service, hit func() bool) error {
	return f.await(f.ctx, 2*recoveryLimit+lostAgentTime, "a process of "+v.name(), func(context.Context) error {
		if !hit() {
			return errors.New("it does not run")
		}
		return nil
	})
}

// signal returns the process of the service that has got the signal.
func (f *fault) signal(v *service, sig syscall.Signal) (proc *localcluster.Process, err error) {
	err = f.whenRunning(v, func() bool {
		proc, _ = v.process() // nil if there is none
		return proc != nil && proc.Signal(sig) == nil
	})
	return proc, err
}

// killAndStart is a crash of a service that systemd starts again.
func (f *fault) killAndStart(v *service) error {
	f.say("%s", v.name())
	if err := f.whenRunning(v, v.kill); err != nil {
		return err
	}
	return errors.Join(sleep(f.ctx, restartDelay), v.start())
}

func (f *fault) killApp() error { return f.killAndStart(f.pick(nodedNames).service(roleApp)) }

func (f *fault) killNoded() error { return f.killAndStart(f.pick(nodedNames).service(roleNoded)) }

func (f *fault) killJob() error {
	job := f.pick(nodedNames).service(roleJob)
	if f.coin() {
		return f.killAndStart(job)
	}
	f.say("%s, but not its child", job.name())
	_, err := f.signal(job, syscall.SIGKILL)
	return err
}

func (f *fault) pauseApp() error {
	app := f.pick(nodedNames).service(roleApp)
	proc, err := f.signal(app, syscall.SIGSTOP)
	if err != nil {
		return err
	}
	f.say("%s for %v", app.name(), brief)
	err = sleep(f.ctx, brief)
	_ = proc.Signal(syscall.SIGCONT) // its machine may have lost power
	return err
}

func (f *fault) killClient() error {
	m := f.pick(directNames)
	f.say("%s", m.Name)
	return f.untilFenced(m, func() error { m.service(roleClient).kill(); return nil })
}

// fullTmp lasts longer than the node daemon's probes tolerate a failure.
func (f *fault) fullTmp() error {
	const filler, length = "/run/tmp/filler", 50 * time.Second
	m := f.pick(nodedNames)
	f.say("%s for %v", m.Name, length)
	return errors.Join(m.withFile(filler, fill), sleep(f.ctx, length), m.withFile(filler, os.Remove))
}
