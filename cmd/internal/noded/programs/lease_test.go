package programs

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/noded/jobs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

func TestLease_Deadlines(t *testing.T) {
	for _, c := range []struct {
		silence       time.Duration
		over, unknown bool
		// The fates of what has a lease, and of a job without one.
		leased, fenced syscall.Signal
	}{
		{termAt - 1, false, false, spared, spared},
		{termAt, false, false, term, spared},
		{killAt - 1, false, false, term, spared},
		{killAt, false, false, kill, spared},
		{0, true, false, kill, kill},
		{0, false, true, kill, spared},
	} {
		withManualPasses(t, func(d *direct) {
			program, leased, fenced := d.leasedHolder(shortLease), d.withJob(shortLease), d.withJob(0)
			heir, jobHeir, standby := d.heir(program), d.heir(leased), d.loggedIn(client.ReleaseLocks, shortLease)
			application, command, start := d.withCommand(0, &gulmv1.AddJobRequest{LeaseMs: shortLease.Milliseconds()})
			if start(); c.unknown {
				d.kernel.session = 0
			}
			d.guard(c.silence, c.over)
			when := fmt.Sprintf("%+v: ", c)
			d.wantFate(when+"the program", program.Sleeper, c.leased)
			d.wantFate(when+"its child", heir, c.leased)
			d.wantFate(when+"the job with a lease", leased.Sleeper, c.leased)
			d.wantFate(when+"a holder of its descriptor", jobHeir, c.leased)
			d.wantFate(when+"a program that only waits", standby.Sleeper, spared)
			d.wantSent(when+"a command", command, map[syscall.Signal][]syscall.Signal{term: {term, cont}, kill: {kill}}[c.leased]...)
			d.wantFate(when+"its application", application.Sleeper, spared)
			d.wantFate(when+"the job without a lease", fenced.Sleeper, c.fenced)
		})
	}
}

func TestLease_EarlierOfLoginAndJobApplies(t *testing.T) {
	for _, c := range [][2]time.Duration{{time.Minute, time.Hour}, {time.Hour, time.Minute}} {
		withManualPasses(t, func(d *direct) {
			a := d.leasedHolder(c[0])
			d.must(errorOf(d.addJob(a, c[1])))
			holder := d.heir(a)
			d.guard(time.Minute, false)
			d.wantFate(fmt.Sprintf("with the leases %v, the holder", c), holder, kill)
		})
	}
}

// The daemon may also crash in the grace period.
func TestLease_KillFollowsTheWarningDespiteARenewal(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		withManualPasses(t, func(d *direct) {
			d.kernel.isDeaf = true
			a := d.withJob(shortLease)
			holder := d.heir(a)
			d.must(d.programs.setHold(d.recordOf(a), minHold{For: math.MaxInt64}))
			if d.guard(termAt, false); restarts {
				d.restart()
			}
			if r := d.recordOf(a); r.Ending.Reason != joblife.LeaseExpiring || r.Hold.For != 0 {
				d.t.Errorf("the record has %+v and %+v", r.Ending, r.Hold)
			}
			d.guard(0, false)
			d.passAfter(killAt - termAt - 2)
			d.wantSent("in the grace period, the job", a.Sleeper, term, cont)
			d.passAfter(1)
			d.wantSent("after it, the job", a.Sleeper, term, cont, kill)
			d.wantSent("a holder", holder, term, cont, kill)
			d.wantKillReports("after both signals", 1)
		})
	}
}

func TestLease_SparesAProgramWhoseExecHasFailed(t *testing.T) {
	for dropped, want := range map[bool]syscall.Signal{true: spared, false: kill} {
		withManualPasses(t, func(d *direct) {
			a := d.loggedIn(client.ReleaseLocks, 0)
			id, err := d.addJob(a, time.Minute)
			if d.must(err); dropped {
				d.must(errorOf(d.local.DropJob(a.ctx, &gulmv1.DropJobRequest{Job: id})))
			}
			d.guard(time.Hour, false)
			d.restart()
			d.wantFate("the program", a.Sleeper, want)
		})
	}
}

func TestLease_NeedsTheDaemonWhileAnyProcessRuns(t *testing.T) {
	for name, c := range map[string]struct {
		leave func(*direct, *applicant)
		want  bool
	}{
		"nothing":     {func(_ *direct, a *applicant) { a.Fate() }, false},
		"the program": {func(*direct, *applicant) {}, true},
		"a holder":    {func(d *direct, a *applicant) { d.heir(a); a.Fate() }, true},
		"a job from before the first grant": {func(d *direct, a *applicant) {
			d.must(errorOf(d.addJob(a, 0)))
			d.logOut(a)
		}, true},
	} {
		withManualPasses(t, func(d *direct) {
			a := d.loggedIn(client.ReleaseLocks, time.Minute)
			c.leave(d, a)
			d.must(d.programs.endWaiting(a.ctx, d.recordOf(a)))
			if got := d.programs.HasLeases(); got != c.want {
				d.t.Errorf("%s runs: %v", name, got)
			}
		})
	}
}

func TestLease_BeginsBeforeAnyMessageThatMayGrant(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a, passed := d.loggedIn(client.ReleaseLocks, time.Minute), 0
		pass := func() error {
			event := &gulmv1.SessionReply{Events: []*gulmv1.Event{{}}}
			return d.programs.WitnessGrants(a.ctx, d.recordOf(a), func(*gulmv1.SessionReply) error { passed++; return nil })(event)
		}
		if d.restart(); d.programs.HasLeases() {
			d.t.Error("a restart begins the lease")
		}
		dir := filepath.Join(d.dir, jobs.Dir)
		d.must(os.Rename(dir, dir+".away"))
		unrecorded := pass()
		d.must(os.Rename(dir+".away", dir))
		d.kernel.guardErr = syscall.EAGAIN
		if unguarded := pass(); unrecorded == nil || unguarded == nil || passed > 0 {
			d.t.Errorf("an event is passed on, although the lease cannot begin: %v, %v", unrecorded, unguarded)
		}
		d.kernel.guardErr = nil
		d.must(errors.Join(pass(), pass())) // two streams
		if d.restart(); !d.programs.HasLeases() || passed != 2 {
			d.t.Errorf("%d events were passed on, and the lease has begun: %v", passed, d.programs.HasLeases())
		}
	})
}

func TestMayGrant(t *testing.T) {
	for outcome, want := range map[gulmv1.Outcome]bool{gulmv1.Outcome_OUTCOME_QUEUED: false, gulmv1.Outcome_OUTCOME_GRANTED: true, 1000: true} {
		if got := mayGrant(&gulmv1.SessionReply{Replies: []*gulmv1.Reply{{}, {Outcome: outcome}}}); got != want {
			t.Errorf("%v: %v", outcome, got)
		}
	}
}

func TestLease_NeedsAGuard(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		d.kernel.guardErr = syscall.EAGAIN
		d.withJob(0)
		a := d.loggedIn(client.ReleaseLocks, 0)
		if _, err := d.addJob(a, time.Minute); !errors.Is(err, gulmerr.ErrUnavailable) || d.programs.HasLeases() {
			d.t.Errorf("a leased job is added without a guard: %v", err)
		}
		d.kernel.guardErr = nil
		if _, err := d.addJob(a, time.Minute); err != nil || !d.programs.HasLeases() {
			d.t.Errorf("no leased job is added with one: %v", err)
		}
	})
}

// beginFunction locks the byte of the family file that shows a function at work.
func (d *direct) beginFunction(a *applicant) (returned func() error) {
	f, err := os.Open(d.fileOf(a, names.FamilyDir))
	d.must(err)
	d.t.Cleanup(func() { _ = f.Close() })
	d.must(unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 1, Len: 1}))
	return f.Close
}

// Its exit unlocks the byte too.
func TestFunction_DoesNotReturnByAnExit(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a, child, _ := d.withCommand(0, &gulmv1.AddJobRequest{Function: true, LeaseMs: time.Minute.Milliseconds()})
		returned := d.beginFunction(a)
		d.isKept(a) // finds the child
		a.Fate()
		d.must(returned())
		d.guard(time.Minute, false)
		d.wantSent("the child of the program", child, kill)
	})
}

// Its context ends only when the node has lost its locks, and it needs time to return.
func TestFunction_IsSignalledOnlyAtItsOwnDeadlines(t *testing.T) {
	for _, isRepeated := range []bool{false, true} {
		withManualPasses(t, func(d *direct) {
			d.kernel.isDeaf = true
			req := &gulmv1.AddJobRequest{Function: true, LeaseMs: nodeSession.Expiry.Milliseconds()}
			slow, obedient := d.loggedIn(client.ReleaseLocks, 0), d.loggedIn(client.ReleaseLocks, 0)
			d.beginFunction(slow)
			returned := d.beginFunction(obedient)
			if isRepeated {
				d.kernel.guardErr = syscall.EAGAIN
				_, _ = d.ask(slow, req) // it fails
				d.kernel.guardErr = nil
			}
			d.must(errors.Join(errorOf(d.ask(slow, req)), errorOf(d.ask(obedient, req))))
			d.restart()
			termAt, killAt := timing.FunctionDeadlines(nodeSession.Expiry, nodeSession.Expiry)
			d.programs.KillAllJobs()
			d.programs.KillLeased()
			d.guard(termAt-1, false)
			d.wantSent("before its deadline, the program", slow.Sleeper)
			d.must(returned())
			d.guard(termAt, false)
			d.guard(killAt, false)
			d.wantSent("a function that has not returned", slow.Sleeper, term, cont, kill)
			d.restart()
			d.wantSent("one that has", obedient.Sleeper)
		})
	}
}

func TestKillLeased_EndsAndReportsOnlyLeasedWork(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		fenced, began := d.withJob(0), time.Now()
		if d.programs.KillLeased(); time.Since(began) > 0 {
			d.t.Errorf("the exit takes %v without a lease", time.Since(began))
		}
		a := d.leasedHolder(time.Minute)
		d.programs.KillLeased()
		if got := len(flushedLocks(d.programs.killed)); got != 1 {
			d.t.Errorf("%d reports at the exit, want 1", got)
		}
		d.wantFate("the program", a.Sleeper, kill)
		d.wantFate("the job without a lease", fenced.Sleeper, spared)
	})
}

// The cleanup after a stop waits for a slow search only then.
func TestHasLostLocks(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		req := &gulmv1.AddJobRequest{Exec: true, MaxTimeMs: 1, LeaseMs: shortLease.Milliseconds()}
		d.must(errorOf(d.ask(d.loggedIn(client.ReleaseLocks, 0), req)))
		time.Sleep(time.Hour)
		for _, c := range []struct {
			session uint64
			silence time.Duration
			want    bool
		}{{nodeSession.Number, killAt - 1, false}, {nodeSession.Number, killAt, true}, {nodeSession.Number + 1, 0, true}} {
			if d.kernel.session, d.kernel.silence = c.session, c.silence; d.programs.HasLostLocks() != c.want {
				d.t.Errorf("%+v: %v", c, !c.want)
			}
		}
	})
}
