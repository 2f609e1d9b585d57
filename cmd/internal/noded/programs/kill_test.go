package programs

import (
	"math"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/testbed"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

// blockSearches keeps searches for descriptors from ending until the result is called.
func (d *direct) blockSearches() (unblock func()) {
	d.kernel.searches <- struct{}{}
	return func() { <-d.kernel.searches }
}

func TestKill_EndsACommandThatStartsAfterTheSession(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a, command, start := d.withCommand(0, &gulmv1.AddJobRequest{})
		d.guard(0, true)
		start()
		d.passAfter(time.Millisecond)
		d.wantSent("the command", command, kill)
		d.wantSent("its application", a.Sleeper)
		d.wantKillReports("after the start", 1)
	})
}

func TestKill_SparesTheChildrenOfAnApplicationWithoutAJob(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		plain, job := d.loggedIn(client.ReleaseLocks, 0), d.withJob(0)
		child, holder := d.heir(plain), d.heir(job)
		job.Fate()
		d.isKept(job) // finds the job done
		d.programs.KillAllJobs()
		d.wantFate("the child of the application", child, spared)
		d.wantFate("the child of the job", holder, kill)
	})
}

func TestKill_SparesAProgramThatNoLongerUsesItsLocks(t *testing.T) {
	for name, c := range map[string]struct {
		after func(*direct, *applicant)
		want  syscall.Signal
	}{
		"a logout":           {(*direct).logOut, spared},
		"its session's end":  {func(d *direct, a *applicant) { d.programs.forget(d.recordOf(a)) }, spared},
		"an exit":            {func(_ *direct, a *applicant) { a.Fate() }, spared},
		"a note":             {func(d *direct, a *applicant) { d.writeNote(a, names.LogoutNote) }, spared},
		"an incomplete note": {func(d *direct, a *applicant) { d.writeNote(a, "logged") }, kill},
	} {
		withManualPasses(t, func(d *direct) {
			a := d.leasedHolder(time.Minute)
			c.after(d, a)
			d.guard(time.Hour, false)
			d.restart()
			d.wantFate("after "+name+", the program", a.Sleeper, c.want)
			d.wantKillReports("after "+name, map[syscall.Signal]int{kill: 1}[c.want])
		})
	}
}

func TestKill_EndsWhatAProgramLeavesAtItsLogout(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a, command, start := d.withCommand(time.Minute, &gulmv1.AddJobRequest{})
		start()
		b := d.leasedHolder(time.Minute)
		holder := d.heir(b)
		d.logOut(a)
		d.logOut(b)
		d.guard(time.Hour, false)
		d.wantSent("the command", command, kill)
		d.wantFate("its program", a.Sleeper, spared)
		d.wantFate("the holder", holder, kill)
		d.wantFate("its program", b.Sleeper, spared)
	})
}

func TestKill_EndsAndReportsHoldersThatOutliveTheProgram(t *testing.T) {
	for silence, want := range map[time.Duration]syscall.Signal{termAt: term, killAt: kill} {
		withManualPasses(t, func(d *direct) {
			a := d.leasedHolder(shortLease)
			holders := []*testbed.Sleeper{d.heir(a), d.heir(a)}
			a.Fate()
			d.guard(silence, false)
			for _, holder := range holders {
				d.wantFate("a holder", holder, want)
			}
			d.wantKillReports(want.String(), 1)
		})
	}
}

func TestKill_SharesItsSearchAndDoesNotWaitForIt(t *testing.T) {
	const count = 8
	for name, c := range map[string]struct {
		end  func(*direct)
		want syscall.Signal
	}{
		"lease warning":        {func(d *direct) { d.guard(termAt, false) }, term},
		"lease":                {func(d *direct) { d.guard(killAt, false) }, kill},
		"maximum run time":     {func(d *direct) { d.passAfter(time.Hour) }, term},
		"both":                 {func(d *direct) { d.kernel.silence = killAt; d.passAfter(time.Hour) }, kill},
		"end of the session":   {func(d *direct) { d.programs.KillAllJobs() }, kill},
		"cleanup after a stop": {func(d *direct) { d.kernel.session = 0; d.restart() }, kill},
	} {
		withManualPasses(t, func(d *direct) {
			holders := map[*applicant]*testbed.Sleeper{}
			for range count {
				a := d.loggedIn(client.ReleaseLocks, 0)
				d.must(errorOf(d.ask(a, &gulmv1.AddJobRequest{Exec: true, LeaseMs: shortLease.Milliseconds(), MaxTimeMs: time.Hour.Milliseconds()})))
				holders[a] = d.heir(a)
			}
			unblock := d.blockSearches()
			c.end(d)
			for a := range holders {
				d.wantFate(name+": during the search, a job", a.Sleeper, c.want)
			}
			unblock()
			for _, holder := range holders {
				d.wantFate(name+": a holder", holder, c.want)
			}
			// The first begins at once, and the other jobs share the next.
			if got := d.kernel.attempts["search"]; got > 2 {
				d.t.Errorf("%s: %d searches for %d jobs", name, got, count)
			}
			d.wantKillReports(name, count)
		})
	}
}

func TestKill_WaitsForNoReport(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.withJob(0)
		d.programs.killed.mu.Lock()
		defer d.programs.killed.mu.Unlock()
		d.programs.KillAllJobs()
		d.awaitExit(a.Sleeper)
	})
}

func TestKill_ReachesWhatAnEarlierSearchHasFound(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		d.kernel.isDeaf = true
		heir := d.heir(d.withJob(shortLease))
		d.guard(termAt, false)
		defer d.blockSearches()()
		d.guard(killAt, false)
		d.wantSent("the holder", heir, term, cont, kill)
	})
}

// No search finds the descriptor of this process.
func TestKill_RestsBetweenSearchesThatFindNothing(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.withJob(0)
		own, err := os.Open(d.fileOf(a, names.FamilyDir))
		d.must(err)
		defer own.Close()
		d.must(syscall.Flock(int(own.Fd()), syscall.LOCK_SH))
		a.Fate()
		d.guard(0, true)
		for range 50 {
			d.passAfter(100 * time.Millisecond)
		}
		if got := d.kernel.attempts["search"]; got < 3 || got > 10 {
			d.t.Errorf("%d searches in 50 passes, want 3 to 10", got)
		}
	})
}

func TestJob_IsKilledOnlyForItsOwner(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for own, want := range map[bool]syscall.Signal{true: kill, false: spared} {
			owner := d.loggedIn(client.ReleaseLocks, 0)
			id, err := d.addJob(owner, 0)
			d.must(err)
			from := owner
			if !own {
				from = d.newApplicant()
			}
			if _, err := d.local.KillJob(from.ctx, &gulmv1.KillJobRequest{Job: id}); (err == nil) != own {
				d.t.Errorf("by its owner: %v: %v", own, err)
			}
			d.wantFate("the job", owner.Sleeper, want)
		}
	})
}

func TestEndJob_StopsInOrderEvenAcrossARestart(t *testing.T) {
	for now, grace := range map[bool]time.Duration{false: timing.StopGrace, true: timing.EndGrace} {
		withManualPasses(t, func(d *direct) {
			d.kernel.isDeaf = true
			a, worker, _ := d.withCommand(0, &gulmv1.AddJobRequest{Function: true, LeaseMs: time.Hour.Milliseconds()})
			d.beginFunction(a)
			d.programs.obeyOperator(d.recordOf(a), &gulmv1.EndOrder{Now: now})
			synctest.Wait()
			d.restart()
			d.passAfter(time.Second)
			d.wantSent("the command", a.Sleeper, term, cont)
			if !now {
				d.wantSent("while the command runs, its child", worker)
			}
			a.Fate()
			d.passAfter(grace - time.Second - 1)
			d.wantSent("in the grace period, its child", worker, term, cont)
			d.passAfter(1)
			d.wantSent("after it, its child", worker, term, cont, kill)
			d.wantKillReports("for the SIGKILL", 1)
		})
	}
}

func TestKill_EndsTheHoldOnlyForALease(t *testing.T) {
	silent := func(d *direct) { d.guard(time.Hour, false) }
	job := func(lease time.Duration) func(*direct) *applicant {
		return func(d *direct) *applicant { return d.withJob(lease) }
	}
	for name, c := range map[string]struct {
		start          func(*direct) *applicant
		end            func(*direct)
		killed, ending bool
	}{
		"a program with a lease":     {func(d *direct) *applicant { return d.leasedHolder(time.Minute) }, silent, true, true},
		"a job with a lease":         {job(time.Minute), silent, true, true},
		"one with a longer lease":    {job(2 * time.Hour), silent, false, false},
		"one without":                {job(0), silent, false, false},
		"the same after its session": {job(0), func(d *direct) { d.programs.KillAllJobs() }, true, false},
		"a leased job at a shutdown": {job(time.Minute), func(d *direct) {
			d.programs.EndForShutdown(joblife.Killed, func(int) bool { return false })
		}, true, false},
	} {
		withManualPasses(t, func(d *direct) {
			r := d.recordOf(c.start(d))
			d.must(d.programs.setHold(r, minHold{For: math.MaxInt64}))
			c.end(d)
			d.wantKillReports(name, map[bool]int{true: 1}[c.killed])
			if ended := d.programs.holdLeft(r) == 0; ended != c.ending {
				d.t.Errorf("%s: the hold has ended: %v", name, ended)
			}
		})
	}
}

func TestKill_EndsTheHoldsOfUnfinishedInnerJobs(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		held := func() *Record {
			r := d.recordOf(d.loggedIn(client.ReleaseLocks, time.Minute))
			d.must(d.programs.setHold(r, minHold{For: math.MaxInt64}))
			return r
		}
		own, inner, finished, other := held(), held(), held(), held()
		d.programs.loggedOut(finished)
		d.programs.noteKill(jobs.Kill{
			Reason: joblife.LeaseExpiring, Causes: []jobs.Claim{d.programs.claimOf(own)},
			Processes: []jobtree.Process{inner.process().InJob(), finished.process().InJob()},
		})
		for name, c := range map[string]struct {
			r     *Record
			stays bool
		}{"the job": {own, false}, "an inner job": {inner, false}, "a finished inner job": {finished, true}, "another job": {other, true}} {
			if stays := d.programs.holdLeft(c.r) > 0; stays != c.stays {
				d.t.Errorf("the hold of %s stays: %v", name, stays)
			}
		}
	})
}
