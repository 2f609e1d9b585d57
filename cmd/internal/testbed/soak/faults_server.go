package soak

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// This file has the faults and planned changes of one lock server.

const (
	// trailingLogs is how many entries a lock server keeps behind a snapshot, and maxInFlight how many a standby
	// may have beyond the commit index.
	trailingLogs, maxInFlight = 10_240, 1024
	// lagLimit bounds the wait for enough log entries, which depends on the speed of the host.
	lagLimit = 10 * time.Minute
	// installedMessage is what raft logs on a standby.
	installedMessage = "Installed remote snapshot"
)

func (f *fault) killServer(m *machine) error {
	f.harmless = true
	m.excuseServer()
	return f.killAndStart(m.service(roleServer))
}

func (f *fault) serverDown(m *machine) error {
	f.say("%s", m.Name)
	f.harmless = true
	server := m.service(roleServer)
	if !m.isNode() {
		return f.untilFenced(m, func() error { return f.whenRunning(server, server.kill) })
	}
	server.remove()
	return errors.Join(f.endure(beyondFence), server.start())
}

func (f *fault) pauseServer(m *machine) error {
	if !m.isNode() {
		return f.pause(m)
	}
	f.say("%s", m.Name)
	proc, err := f.signal(m.service(roleServer), syscall.SIGSTOP)
	if err != nil {
		return err
	}
	err = f.endure(beyondFence)
	_ = proc.Signal(syscall.SIGCONT) // its machine may have lost power
	return err
}

func (f *fault) restartServer(m *machine) error {
	f.say("%s", m.Name)
	f.harmless = true
	return errors.Join(m.service(roleServer).stop(f.ctx), m.service(roleServer).start())
}

// laggingStandby keeps a standby down until neither of the other servers has the entries that it lacks. Nodes
// fail meanwhile.
func (f *fault) laggingStandby() error {
	_, standbys, err := f.roles()
	if err != nil {
		return err
	}
	m := standbys[0]
	server := m.service(roleServer)
	if f.coin() {
		f.say("%s is stopped", m.Name)
		err = server.stop(f.ctx)
	} else {
		f.say("%s loses power, and its lock server does not start with the next boot", m.Name)
		server.disable()
		err = f.untilFenced(m, func() error { return m.crash(false) })
	}
	f.away = m
	if err = errors.Join(err, f.awaitRecovery(f.ctx)); err != nil {
		return err
	}
	if err := f.outrun(); err != nil {
		return err
	}

	installs := func() int { return strings.Count(f.Process(server.name()).Log(), installedMessage) }
	before := installs()
	f.away = nil
	if err := errors.Join(server.start(), f.awaitRecovery(f.ctx)); err != nil {
		return err
	}
	if installs() == before {
		return fmt.Errorf("%s votes again, but its log has no new line %q", m.Name, installedMessage)
	}
	f.say("%s has installed a snapshot, and votes", m.Name)
	return nil
}

// outrun injects the planned faults into nodes, and waits until all voters have compacted their logs beyond the present commit index.
func (f *fault) outrun() error {
	status, err := f.MasterStatus(f.ctx)
	if err != nil {
		return err
	}
	wanted := status.GetCommitIndex() + maxInFlight + trailingLogs
	if err := os.WriteFile(f.Path(hurryFile), []byte(f.loads[0]+"0"), 0o600); err != nil {
		return err
	}
	defer func() { f.fail(os.Remove(f.Path(hurryFile))) }()
	for _, p := range f.during {
		p.again = f.again
		if err := f.inject(f.ctx, p); err != nil {
			return err
		}
	}
	f.beginIncident("the end of " + f.kind)
	for began := time.Now(); time.Since(began) < lagLimit; {
		var newest []uint64
		for _, name := range f.voters() {
			index, err := f.machines[name].newestSnapshot()
			if err != nil {
				return err
			}
			newest = append(newest, index)
		}
		if slices.Min(newest) > wanted {
			f.say("%s left before index %d; the others have snapshots at %v", f.away.Name, status.GetCommitIndex(), newest)
			return nil
		}
		// The size of the log makes a snapshot due sooner than the number of its entries. A failure only costs that time.
		if now, _ := f.MasterStatus(f.ctx); now.GetCommitIndex() > wanted && f.growLog(f.ctx) == nil {
			continue
		}
		if err := sleep(f.ctx, time.Second); err != nil {
			return err
		}
	}
	return fmt.Errorf("no snapshots beyond index %d within %v", wanted, lagLimit)
}

// slowDisk gives no excuse: the server goes on answering.
func (f *fault) slowDisk(m *machine) error {
	f.say("%s for %v", m.Name, beyondExpiry)
	return f.withSlowSyncs(m, 100*time.Millisecond)
}

func (f *fault) withSlowSyncs(m *machine, delay time.Duration) error {
	return withSlowDisks(delay, []*machine{m}, f.wait(max(delay, beyondExpiry)))
}

// stalledDisk requires that a healthy standby takes over before any node loses its locks.
func (f *fault) stalledDisk(master *machine) error {
	f.say("%s for %v", master.Name, beyondExpiry)
	f.harmless = true
	return f.withSlowSyncs(master, beyondExpiry)
}

// hungDisk outlasts the 10 s after which the other lock servers no longer rely on a disk.
func (f *fault) hungDisk(m *machine) error {
	const length = 12 * time.Second
	f.say("%s for %v", m.Name, length)
	f.harmless = true
	return f.withSlowSyncs(m, length)
}

// fullDisk keeps the disk full until the server has noticed, and for an expiry time after that.
func (f *fault) fullDisk(m *machine) error {
	f.say("%s", m.Name)
	filler := filepath.Join(m.mountPoint, "filler")
	const full, resumed = "disk is full", "disk has free space again"
	log := func() string { return f.Process(m.service(roleServer).name()).Log() }
	before := strings.Count(log(), full)
	err := f.await(f.ctx, recoveryLimit, m.Name+" to notice its full disk", func(ctx context.Context) error {
		// Again and again, since the server frees space when it trims its log.
		if err := m.withFile(filler, fill); err != nil || strings.Count(log(), full) > before {
			return err
		}
		// The server needs space only when its log outgrows its files.
		return errors.Join(errors.New("its log does not say so"), f.growLog(ctx))
	})
	if err = errors.Join(err, sleep(f.ctx, f.longOnce(2*beyondExpiry)), m.withFile(filler, os.Remove)); err != nil {
		return err
	}
	// The server looks for space only now and then. Until it has, the next fault would overlap with this one.
	return f.await(f.ctx, recoveryLimit, m.Name+" to resume", func(context.Context) error {
		if text := log(); strings.LastIndex(text, resumed) < strings.LastIndex(text, full) {
			return errors.New("its log does not say so")
		}
		return nil
	})
}

// growLog adds 4 MiB to the log with few entries: reports of a manual fence that has failed, which change nothing else.
func (f *fault) growLog(ctx context.Context) error {
	const entries, kib = 64, 64
	request := &gulmv1.RecordFenceRequest{Node: f.nodeNames()[0], Fence: &gulmv1.ManualFence{}}
	for range kib {
		request.Fence.Attempts = append(request.Fence.Attempts, &gulmv1.FenceAttempt{Outcome: "failed", Output: strings.Repeat("x", 1024)})
	}
	master, err := f.MasterStatus(ctx)
	if err != nil {
		return err
	}
	conn, err := f.Machine(master.GetServer()).Dial()
	if err != nil {
		return err
	}
	for i := 0; i < entries && err == nil; i++ {
		_, err = gulmv1.NewAdminServiceClient(conn).RecordFence(ctx, request)
	}
	return errors.Join(err, conn.Close())
}

// operate runs a command of gulm_tool until it succeeds, as an operator would who is told to wait.
func (f *fault) operate(args ...string) error {
	return f.await(f.ctx, recoveryLimit, "gulm_tool to succeed", func(ctx context.Context) error {
		_, err := f.tool(ctx, append(args, "--yes")...)
		return err
	})
}

func (f *fault) replaceServer(m *machine) error {
	f.say("%s", m.Name)
	server := m.service(roleServer)
	if err := errors.Join(server.stop(f.ctx), m.withFile(m.DataDir, os.RemoveAll), server.start()); err != nil {
		return err
	}
	return f.operate("server", "replace", m.Name)
}

// addAndRemove moves a lock server from old to the spare machine, and the second time back. A node stays where it is.
func (f *fault) addAndRemove(old *machine) error {
	if f.again {
		old = f.machines[spareName]
	}
	added := f.pick(serverNames, f.named(f.Servers)...)
	f.say("%s joins, %s leaves", added.Name, old.Name)
	return inOrder(
		added.wipeServer,
		func() error {
			f.Servers = append(f.Servers, added.Name)
			if added.isNode() {
				return f.operate("server", "add", added.Name)
			}
			return f.operate(append([]string{"server", "add"}, added.description()...)...)
		},
		added.join,
		added.service(roleServer).start,
		func() error { return f.awaitRecovery(f.ctx) },
		func() error { return f.removeServer(old) },
		func() error {
			if old.isNode() {
				return nil
			}
			// A machine in nodes.ccs that never logs in would be waited for after a loss of log entries.
			return f.operate("node", "remove", old.Name)
		},
	)
}

// removeServer removes a lock server from the cluster, after which it must exit by itself with status 3.
func (f *fault) removeServer(m *machine) error {
	server := m.service(roleServer)
	proc, err := server.process()
	if err != nil {
		return err
	}
	server.disable()
	f.Servers = slices.DeleteFunc(f.Servers, func(name string) bool { return name == m.Name })
	if err := f.operate("server", "remove", m.Name); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(f.ctx, recoveryLimit)
	defer cancel()
	if err := proc.Wait(ctx); proc.Running() || proc.Cmd.ProcessState.ExitCode() != 3 {
		return errors.Join(fmt.Errorf("%s was removed, but did not exit with status 3", m.Name), err)
	}
	return nil
}

// changeConfig changes a setting that makes the master begin a new term, and returns to the default.
func (f *fault) changeConfig() error {
	const usual = "heartbeat_rate = 2.0" // as init writes it
	setting := "heartbeat_rate = 3.0"
	if f.coin() {
		setting = usual + " allowed_misses = 3"
	}
	f.say("%s", setting)
	edit := func(old, replacement string) func() error {
		return func() error {
			path := filepath.Join(f.ConfigDir(), "cluster.ccs")
			if err := f.operate("config", "pull", f.ConfigDir()); err != nil {
				return err
			}
			text, err := os.ReadFile(path)
			if err != nil || !strings.Contains(string(text), old) {
				return errors.Join(fmt.Errorf("%s does not contain %q", path, old), err)
			}
			if err := os.WriteFile(path, []byte(strings.Replace(string(text), old, replacement, 1)), 0o600); err != nil {
				return err
			}
			return f.operate("config", "apply", f.ConfigDir())
		}
	}
	return inOrder(edit(usual, setting), func() error { return sleep(f.ctx, brief) }, edit(setting, usual))
}

// inOrder runs steps until one fails.
func inOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}
