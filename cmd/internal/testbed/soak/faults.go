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

	"lock_gulmd/cmd/internal/dev/localcluster"
)

const (
	// brief is too short a silence for an expiry, and beyondExpiry long enough, with default settings.
	brief        = 2 * time.Second
	beyondExpiry = 8 * time.Second
	// beyondFence is long enough for a failover and the fence of a lock server too.
	beyondFence = 9 * time.Second
)

// fault is one injection of a kind. This file has what all kinds use, and the faults of machines and nodes.
type fault struct {
	*soak
	ctx  context.Context
	rand *rand.Rand
	kind string
	// again is set for the second fault of a pair.
	again bool
	// harmless is set by a fault that may cancel no application.
	harmless bool
	// during are the faults to inject while this one lasts.
	during []step
}

func (f *fault) say(format string, args ...any) {
	f.logf("%s: %s", f.kind, fmt.Sprintf(format, args...))
}

// coin chooses between two variants. The second fault of a pair gets the other one.
func (f *fault) coin() bool { return (f.rand.IntN(2) == 0) != f.again }

func (f *fault) pick(names []string, except ...*machine) *machine {
	choice := slices.DeleteFunc(f.named(names), func(m *machine) bool { return slices.Contains(except, m) })
	return choice[f.rand.IntN(len(choice))]
}

func (f *fault) anyNode(except ...*machine) *machine {
	return f.pick(slices.Concat(f.directNames, f.nodedNames), except...)
}

// longOnce returns length for one fault of a pair. To keep a round short, the other lasts only long enough for a fence.
func (f *fault) longOnce(length time.Duration) time.Duration {
	if f.coin() {
		return length
	}
	return beyondFence
}

// wait returns a step for inOrder.
func (f *fault) wait(length time.Duration) func() error {
	return func() error { return sleep(f.ctx, length) }
}

// awaitProgress waits until each of the writers has got another lock.
func (f *fault) awaitProgress(writers ...string) error {
	since, err := f.sharedSize()
	if err != nil {
		return err
	}
	return f.await(f.ctx, recoveryLimit, "grants while the fault lasts", func(context.Context) error { return f.checkProgress(since, writers) })
}

// endure lets a fault last for at least length, and requires that all writers get locks near its end.
func (f *fault) endure(length time.Duration) error {
	end := time.Now().Add(length)
	if err := sleep(f.ctx, length-brief); err != nil {
		return err
	}
	f.violated(f.awaitProgress(f.writers...))
	return sleep(f.ctx, time.Until(end))
}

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

func onMaster(inject func(*fault, *machine) error) func(*fault) error {
	return func(f *fault) error {
		master, _, err := f.roles()
		if err != nil {
			return err
		}
		return inject(f, master)
	}
}

func onStandby(inject func(*fault, *machine) error) func(*fault) error {
	return func(f *fault) error {
		_, standbys, err := f.roles()
		if err != nil {
			return err
		}
		return inject(f, standbys[0])
	}
}

// onAnyServer aims one fault of a pair at the master.
func onAnyServer(inject func(*fault, *machine) error) func(*fault) error {
	return func(f *fault) error {
		if f.coin() {
			f.kind += " (standby)"
			return onStandby(inject)(f)
		}
		f.kind += " (master)"
		return onMaster(inject)(f)
	}
}

// untilFenced gives a machine a fault with cause, and waits for its fence. A witness has none: the nodes must work without
// it, and then it is reset.
func (f *fault) untilFenced(m *machine, cause func() error) error {
	if m.isWitness() {
		return inOrder(cause, func() error { return f.endure(beyondFence) }, func() error { return m.crash(true) })
	}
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
	return errors.Join(cause(), sleep(f.ctx, brief))
}

func (f *fault) pause(m *machine) error {
	return errors.Join(f.silence(m, func() error { return m.signal(syscall.SIGSTOP) }), m.signal(syscall.SIGCONT))
}

func (f *fault) reboot(m *machine) error {
	if f.coin() {
		f.say("%s stays down until it is fenced", m.Name)
		return f.untilFenced(m, func() error { return m.crash(false) })
	}
	f.say("%s boots at once", m.Name)
	return m.crash(true)
}

// whenRunning calls hit until it has met a process of the service. A job has none between two runs, and a fault of the
// machine may take it away for a whole recovery.
func (f *fault) whenRunning(v *managedService, hit func() bool) error {
	return f.await(f.ctx, 2*recoveryLimit+lostAgentTime, "a process of "+v.name(), func(context.Context) error {
		if !hit() {
			return errors.New("it does not run")
		}
		return nil
	})
}

// signal returns the process of the service that has got the signal.
func (f *fault) signal(v *managedService, sig syscall.Signal) (proc *localcluster.Process, err error) {
	err = f.whenRunning(v, func() bool {
		proc, _ = v.process() // nil if there is none
		return proc != nil && proc.Signal(sig) == nil
	})
	return proc, err
}

// killAndStart is a crash of a service that systemd starts again.
func (f *fault) killAndStart(v *managedService) error {
	f.say("%s", v.name())
	if err := f.whenRunning(v, v.kill); err != nil {
		return err
	}
	return errors.Join(sleep(f.ctx, v.delay), v.restart())
}

func (f *fault) killApp() error { return f.killAndStart(f.pick(f.nodedNames).service(roleApp)) }

func (f *fault) killNoded() error { return f.killAndStart(f.pick(f.nodedNames).service(roleNoded)) }

func (f *fault) killJob() error {
	job := f.pick(f.nodedNames).service(roleJob)
	if f.coin() {
		return f.killAndStart(job)
	}
	f.say("%s, but not its child", job.name())
	_, err := f.signal(job, syscall.SIGKILL)
	return err
}

func (f *fault) pauseApp() error {
	app := f.pick(f.nodedNames).service(roleApp)
	proc, err := f.signal(app, syscall.SIGSTOP)
	if err != nil {
		return err
	}
	f.say("%s for %v", app.name(), brief)
	err = sleep(f.ctx, brief)
	_ = proc.Signal(syscall.SIGCONT) // its machine may have lost power
	return err
}

// failClient hits a client that has logged in by itself, after which its machine must be fenced. Beside a node daemon
// such a client runs only for this fault.
func (f *fault) failClient(m *machine, hit func(*managedService) error) error {
	f.say("%s", m.Name)
	client := m.service(roleClient)
	if m.service(roleNoded) != nil {
		if err := errors.Join(client.start(), f.awaitProgress(client.name())); err != nil {
			return err
		}
		client.disable()
	}
	return f.untilFenced(m, func() error { return hit(client) })
}

func (f *fault) killClient(m *machine) error {
	return f.failClient(m, func(client *managedService) error { return f.whenRunning(client, client.kill) })
}

func (f *fault) hungHolder() error {
	return f.failClient(f.pick(f.nodedNames), func(client *managedService) error {
		_, err := f.signal(client, syscall.SIGSTOP)
		return err
	})
}

// fullTmp lasts longer than the node daemon's probes tolerate a failure.
func (f *fault) fullTmp() error {
	const filler, length = "/run/tmp/filler", 50 * time.Second
	m := f.pick(f.nodedNames)
	f.say("%s for %v", m.Name, length)
	return errors.Join(m.withFile(filler, fill), sleep(f.ctx, length), m.withFile(filler, os.Remove))
}
