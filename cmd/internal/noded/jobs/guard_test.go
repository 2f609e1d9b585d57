package jobs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

// StartGuard runs a guard in this process.
func (r *rig) StartGuard(runDir string) (jobtree.Process, net.Conn, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ctx, stop := context.WithCancel(r.t.Context())
	own, its := net.Pipe()
	hangs := r.nextHangs
	r.stopGuard, r.nextHangs = append(r.stopGuard, stop), false
	r.guards.Add(1)
	go func() {
		defer r.guards.Add(-1)
		defer its.Close()
		if hangs {
			_, _ = its.Read(make([]byte, 100))
			_, _ = its.Write([]byte{answerKnown})
			<-ctx.Done()
		} else if err := Guard(ctx, runDir, r, its); err != nil {
			r.t.Error(err)
		}
	}()
	return jobtree.Process{PID: -len(r.stopGuard)}, own, nil
}

// addGuarded adds a leased claim of which the guard knows.
func (r *rig) addGuarded(login string, kind Kind, owner jobtree.Process) (id string) {
	r.t.Helper()
	id = r.add(login, kind, owner, lease)
	r.must(r.table.ConfirmGuard(r.t.Context(), id))
	return id
}

// leaveToGuard gives the guard one look at a silence.
func (r *rig) leaveToGuard(silence time.Duration) {
	r.setSilence(silence)
	time.Sleep(guardLook + time.Millisecond)
}

func (r *rig) wantGuards(when string, started, running int) {
	r.t.Helper()
	synctest.Wait()
	if len(r.stopGuard) != started || int(r.guards.Load()) != running {
		r.t.Errorf("%s: %d guards were started and %d run, want %d and %d", when, len(r.stopGuard), r.guards.Load(), started, running)
	}
}

func TestGuard_ActsOnlyAfterTheDaemonsPatience(t *testing.T) {
	withRig(t, func(r *rig) {
		command, program, fenced, standby := r.sleeper(), r.sleeper(), r.sleeper(), r.sleeper()
		r.add("fenced", Exec, fenced, joblife.Terms{Until: 1})
		waiting := request("standby", Program, standby, lease)
		waiting.Waiting = true
		_, err := r.table.Add(waiting)
		r.must(err)
		r.addGuarded("program", Program, program)
		r.must(r.table.Started(r.addGuarded("command", Child, r.self()), r.self(), command.PID))
		for _, c := range []struct {
			silence time.Duration
			want    []syscall.Signal
		}{
			{lease.Term + daemonPatience - 1, nil},
			{lease.Term + daemonPatience, []syscall.Signal{term, cont}},
			{lease.Kill, []syscall.Signal{term, cont, kill}},
		} {
			r.leaveToGuard(c.silence)
			r.wantSent(fmt.Sprint("after ", c.silence, " the command"), command, c.want...)
			r.wantSent(fmt.Sprint("after ", c.silence, " the program"), program, c.want...)
		}
		r.wantSent("a job without a lease", fenced)
		r.wantSent("a program that only waits", standby)
		r.wantGuards("for all jobs", 1, 1)
	})
}

func TestGuard_LeavesAJobAtLeastHalfItsTimeToStop(t *testing.T) {
	for toStop, patience := range map[time.Duration]time.Duration{daemonPatience: daemonPatience / 2, 6 * daemonPatience: daemonPatience} {
		withRig(t, func(r *rig) {
			command, terms := r.sleeper(), joblife.Terms{Term: lease.Term, Kill: lease.Term + toStop}
			r.must(r.table.ConfirmGuard(r.t.Context(), r.add("s", Exec, command, terms)))
			r.leaveToGuard(terms.Term + patience - 1)
			r.wantSent(fmt.Sprint("with ", toStop, " to stop, at first the job"), command)
			r.leaveToGuard(terms.Term + patience)
			r.wantSent(fmt.Sprint("with ", toStop, " to stop, the job"), command, term, cont)
		})
	}
}

func TestGuard_SharesOneSIGTERMWithTheDaemon(t *testing.T) {
	for name, steps := range map[string]func(*rig){
		"the daemon first": func(r *rig) { r.enforce(lease.Term); r.leaveToGuard(lease.Term + daemonPatience) },
		"the guard first":  func(r *rig) { r.leaveToGuard(lease.Term + daemonPatience); r.enforce(lease.Term + daemonPatience) },
		"the guard, and the next daemon after a renewal": func(r *rig) {
			r.leaveToGuard(lease.Term + daemonPatience)
			r.setSilence(0)
			r.must(r.restart())
			r.table.keepGuard(r.t.Context())
		},
	} {
		withRig(t, func(r *rig) {
			command := r.sleeper()
			r.addGuarded("s", Exec, command)
			steps(r)
			r.wantSent(name+": the job", command, term, cont)
			r.setSilence(0)
			time.Sleep(timing.EndGrace)
			r.enforce(0)
			r.wantSent(name+": after the grace period, the job", command, term, cont, kill)
		})
	}
}

func TestGuard_ObeysNotesAndReleases(t *testing.T) {
	note := func(text string) func(*rig, string, jobtree.Process) {
		return func(r *rig, _ string, _ jobtree.Process) {
			r.must(os.WriteFile(r.dir+Descriptor("s"), []byte(text), 0o600))
		}
	}
	for name, c := range map[string]struct {
		kind Kind
		end  func(r *rig, id string, owner jobtree.Process)
		want []syscall.Signal
	}{
		"a note":             {Program, note(names.LogoutNote), nil},
		"an incomplete note": {Program, note("logged"), []syscall.Signal{kill}},
		"a logout":           {Program, func(r *rig, _ string, _ jobtree.Process) { r.table.Release("s", true) }, nil},
		"a failed exec":      {Exec, func(r *rig, id string, owner jobtree.Process) { r.must(r.table.Drop(id, owner)) }, nil},
	} {
		withRig(t, func(r *rig) {
			r.must(os.WriteFile(r.dir+Descriptor("s"), nil, 0o600))
			program, holder := r.sleeper(), testbed.StartHolder(r.t, r.dir+Descriptor("s")).ID.InJob()
			c.end(r, r.addGuarded("s", c.kind, program), program)
			r.leaveToGuard(lease.Kill)
			time.Sleep(time.Second)
			if r.wantSent("after "+name+", the program", program, c.want...); c.kind == Program {
				r.wantSent("after "+name+", a holder of its descriptor", holder, kill)
			}
		})
	}
}

func TestGuard_IsReplacedIfItDoesNotAnswer(t *testing.T) {
	withRig(t, func(r *rig) {
		r.table.keepGuard(r.t.Context())
		r.wantGuards("without a lease", 0, 0)
		command := r.sleeper()
		r.nextHangs = true
		r.addGuarded("s", Exec, command)
		for i, step := range []struct {
			name   string
			before func()
		}{{"a hang", func() {}}, {"an exit", func() { r.stopGuard[1]() }}, {"a restart", func() { r.must(r.restart()) }}} {
			step.before()
			for range 2 {
				synctest.Wait()
				r.table.keepGuard(r.t.Context())
				r.wantGuards("after "+step.name, i+2, 1)
			}
		}
		if r.table.ConfirmGuard(r.t.Context(), "unrecorded") == nil {
			r.t.Error("a guard confirms a claim that it cannot read")
		}
		r.leaveToGuard(lease.Kill)
		r.wantSent("the job", command, kill)
	})
}

func TestGuard_ExitsWhenAloneAndIdle(t *testing.T) {
	withRig(t, func(r *rig) {
		r.add("fenced", Exec, r.sleeper(), joblife.Terms{})
		id, command := r.addGuarded("s", Child, r.self()), r.sleeper()
		r.must(r.table.Started(id, r.self(), command.PID))
		time.Sleep(2 * startTimeout)
		r.table.Close()
		time.Sleep(2 * guardPeriod)
		r.wantGuards("alone with a leased command", 1, 1)
		r.end(command)
		time.Sleep(2 * guardPeriod)
		r.wantGuards("alone and idle", 1, 0)

		r.must(r.restart())
		r.must(r.table.ConfirmGuard(r.t.Context(), ""))
		time.Sleep(2 * guardPeriod)
		r.wantGuards("idle beside a daemon", 2, 1)
	})
}

// The session outlasts the job while the servers are away, and the unit may be started again meanwhile.
func TestGuard_SparesTheUnitOfAFinishedJob(t *testing.T) {
	withRig(t, func(r *rig) {
		command, next := r.sleeper(), r.sleeper()
		id := r.add("s", Exec, command, lease)
		written, j := r.giveCgroup(id, next), r.table.jobs[id]
		var unit syscall.Stat_t
		r.must(syscall.Stat(j.tree.Cgroup, &unit))
		j.tree.Borrowed = unit.Ino + 1 // that of the previous start
		r.must(errors.Join(r.table.save(j), r.table.ConfirmGuard(r.t.Context(), id)))
		r.end(command)
		r.tend()
		r.leaveToGuard(lease.Kill)
		if r.wantSent("the next start of the unit", next); written() != "" {
			r.t.Error("its cgroup is killed")
		}
	})
}

func TestGuard_UsesAFileThatItReadsDuringASurvey(t *testing.T) {
	withRig(t, func(r *rig) {
		id, command, guard := r.add("s", Child, r.self(), lease), r.sleeper(), newTable(r.table.Config)
		guard.isGuard = true
		r.must(errors.Join(guard.learn(id), r.table.Started(id, r.self(), command.PID)))
		j := guard.lockJob(id)
		r.must(guard.learn(id))
		j.mu.Unlock()
		r.setSilence(lease.Kill)
		guard.Enforce()
		r.wantSent("the command", command, kill)
	})
}
