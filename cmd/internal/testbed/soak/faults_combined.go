package soak

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// This file has the faults that hit several machines at once, or a fence halfway.

// agentTimeout is the timeout of the PDU. It is below the default, since recoveries wait for it.
const agentTimeout = 10 * time.Second

// settleTime is the default of fence_settle_time.
const settleTime = 30 * time.Second

// lostAgentTime is how long a fenced machine must wait for its power-on and login if the agent was lost with its master.
const lostAgentTime = 5*time.Second + agentTimeout + settleTime

func (f *fault) quorumLoss() error {
	length := f.longOnce(20 * time.Second)
	master, standbys, err := f.roles()
	if err != nil {
		return err
	}
	f.say("the master %s stands still, and %s is stopped for %v", master.Name, standbys[0].Name, length)
	stopped := standbys[0].service(roleServer)
	master.excuse(true)
	return errors.Join(stopped.stop(f.ctx), master.signal(syscall.SIGSTOP), sleep(f.ctx, length),
		stopped.start(), sleep(f.ctx, beyondExpiry), master.signal(syscall.SIGCONT))
}

// cutPower cuts the power of machines at once. They boot by themselves, except late.
func (f *fault) cutPower(machines []*machine, late *machine) error {
	f.logLoss.Store(true)
	errs := make([]error, len(machines))
	var cuts sync.WaitGroup
	for i, m := range machines {
		cuts.Go(func() { errs[i] = m.crash(m != late) })
	}
	cuts.Wait()
	return errors.Join(errs...)
}

func (f *fault) blackout() error {
	f.say("%v", f.Servers)
	return f.cutPower(f.named(f.Servers), nil)
}

func (f *fault) blackoutWithSlowBoot() error {
	late := f.pick(f.nodedNames)
	f.say("%s boots %v after a master is elected", late.Name, beyondFence)
	return f.whileAwaited(late, func() error {
		return inOrder(func() error { return f.cutPower(f.members(), late) }, func() error {
			_, err := f.Master(f.ctx)
			return err
		}, f.wait(beyondFence), func() error { return late.crash(true) })
	})
}

// blackoutWithJob keeps one server down, so that the others cannot rule out a loss of entries, and has it fenced as
// the manual says. All nodes must then be accounted for, also the one whose job has no connection.
func (f *fault) blackoutWithJob() error {
	job, gone := f.pick(f.nodedNames).service(roleBackup), f.pick(f.Servers)
	defer job.remove()
	server := gone.service(roleServer)
	server.disable()
	return inOrder(job.start, func() error { return sleep(f.ctx, brief) }, f.blackout, func() error {
		f.away = gone
		defer func() { f.away = nil }()
		if gone.isNode() { // its login proves the reboot, so no operator is needed
			return f.awaitRecovery(f.ctx)
		}
		err := f.untilFenced(gone, func() error { return f.operate("expire", gone.Name, "--reason", "gone for good") })
		return errors.Join(err, f.awaitRecovery(f.ctx))
	}, server.start)
}

func (f *fault) blackoutWithLostDisk() error {
	m := f.pick(f.Servers)
	server := m.service(roleServer)
	server.disable()
	return inOrder(f.blackout, func() error {
		return f.await(f.ctx, recoveryLimit, "the boot of "+m.Name, func(context.Context) error {
			return m.withFile(m.DataDir, os.RemoveAll)
		})
	}, server.start, func() error { return f.operate("server", "replace", m.Name) })
}

// nodedWithOneServer relies on the manual: one server in the settings is enough, since it names the others.
func (f *fault) nodedWithOneServer() error {
	m, only := f.pick(f.nodedNames), f.pick(f.Servers)
	f.say("%s knows only %s", m.Name, only.Name)
	noded, server := m.service(roleNoded), only.service(roleServer)
	usual := noded.template.Args
	setArgs := func(args []string) {
		m.mu.Lock()
		defer m.mu.Unlock()
		noded.template.Args = args
	}
	setArgs(m.nodeCommand("--servers", only.Core).Args)
	defer setArgs(usual)
	restart := func() error { return f.killAndStart(noded) }
	return inOrder(restart, func() error { return f.awaitRecovery(f.ctx) }, func() error { return server.stop(f.ctx) },
		restart, f.wait(f.longOnce(2*beyondExpiry)), server.start)
}

// interruptFence crashes a machine, and lets intercept run in the place of the off that follows.
func (f *fault) interruptFence(m *machine, intercept func(off func()) error) error {
	result := make(chan error, 1)
	hook := func(off func()) { result <- intercept(off) }
	f.power.intercept.Store(&hook)
	if err := f.untilFenced(m, func() error { return m.crash(false) }); err != nil {
		return err
	}
	return <-result
}

func (f *fault) fenceOvertaken() error {
	m := f.anyNode()
	f.say("%s", m.Name)
	f.extraTime = settleTime
	return f.interruptFence(m, func(off func()) error {
		defer off()
		m.mu.Lock()
		m.bootAfter(0)
		m.mu.Unlock()
		return sleep(f.ctx, 2*brief)
	})
}

func (f *fault) fenceFailover() error {
	master, _, err := f.roles()
	if err != nil {
		return err
	}
	m := f.anyNode(master)
	f.say("%s, by the master %s", m.Name, master.Name)
	f.extraTime = lostAgentTime
	return f.interruptFence(m, func(off func()) error {
		off()
		master.excuseServer()
		return f.killAndStart(master.service(roleServer))
	})
}

func (f *fault) fencePowerCut() error {
	master, standbys, err := f.roles()
	if err != nil {
		return err
	}
	f.say("%s, by the master %s", standbys[0].Name, master.Name)
	f.extraTime = lostAgentTime
	err = f.interruptFence(standbys[0], func(off func()) error {
		off()
		f.logLoss.Store(true)
		return master.crash(true)
	})
	if err == nil {
		err = f.awaitRecovery(f.ctx)
	}
	if err != nil {
		return err
	}

	// The standby votes again at once. Until it is also logged in, a further failure of it is not fenced.
	return f.await(f.ctx, recoveryLimit+lostAgentTime, "the login of "+standbys[0].Name, func(ctx context.Context) error {
		status, err := f.MasterStatus(ctx)
		if err == nil && !slices.ContainsFunc(status.GetNodes(), func(n *gulmv1.Node) bool {
			return n.GetName() == standbys[0].Name && n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN
		}) {
			err = fmt.Errorf("the master waits for %q", status.GetWaitingFor())
		}
		return err
	})
}
