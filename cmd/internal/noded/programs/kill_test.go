package programs

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/testbed"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func (d *direct) recordOf(a *applicant) *Record { return d.programs.Find(a.loginID) }

// leasedHolder logs in a program whose lease has begun.
func (d *direct) leasedHolder(lease time.Duration) *applicant {
	a := d.loggedIn(client.ReleaseLocks, lease)
	d.must(d.programs.endWaiting(d.recordOf(a)))
	return a
}

// expectCommand adds a job of an application that goes on beside it.
func (d *direct) expectCommand(a *applicant, lease time.Duration) (job string) {
	d.t.Helper()
	reply, err := d.local.AddJob(a.ctx, &gulmv1.AddJobRequest{LoginId: a.loginID, NoCgroup: "test", LeaseMs: lease.Milliseconds()})
	d.must(err)
	return reply.GetJob()
}

// knownCommand starts such a job, and makes its process known.
func (d *direct) knownCommand(a *applicant, lease time.Duration) *testbed.Sleeper {
	s := testbed.StartMarkedSleeper(d.t, d.expectCommand(a, lease), "")
	d.programs.jobs.Search([]string{d.recordOf(a).LoginID})
	return s
}

// wantKillReports checks how many kills have been reported since its last call.
func (d *direct) wantKillReports(when string, want int) {
	d.t.Helper()
	d.programs.FinishKills(KillTimeout)
	if got := len(flushedLocks(d.programs.killed)); got != want {
		d.t.Errorf("%s: %d kills are reported, want %d", when, got, want)
	}
}

func TestGuard_JudgesASessionInEveryPass(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		leased, fenced := d.leasedHolder(100_000*time.Hour), d.withJob(0)
		guard := func() {
			d.programs.guardAll()
			d.programs.FinishKills(KillTimeout)
		}
		guard()
		d.wantKillReports("while the lease lasts", 0)
		d.must(os.Remove(filepath.Join(d.programs.dir, "proof")))
		guard()
		d.wantKillReports("without a proof of life", 1)
		d.wantFate("the program with a lease", leased.Sleeper, syscall.SIGKILL)
		d.wantFate("the job without", fenced.Sleeper, testbed.Spared)
	})
}

func TestGuard_SkipsASessionThatIsBeingJudged(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		busy, idle := d.recordOf(d.withJob(0)), d.recordOf(d.withJob(0))
		d.pass(func(*killing) {
			if got := d.programs.listIdle(); len(got) != 1 || got[0] != idle {
				d.t.Errorf("during the pass of %v, the next one takes %v", busy, got)
			}
		}, busy)
	})
}

func TestKill_EndsACommandButNotItsApplication(t *testing.T) {
	for name, c := range map[string]struct {
		lease time.Duration
		over  bool
	}{"its lease ends": {time.Minute, false}, "the session is over": {0, true}} {
		withManualPasses(t, func(d *direct) {
			a := d.loggedIn(client.ReleaseLocks, 0)
			r, command := d.recordOf(a), testbed.StartMarkedSleeper(d.t, d.expectCommand(a, c.lease), "")
			before := jobtree.Searches()
			d.guard(r, 0, false)
			if jobtree.Searches() != before {
				d.t.Errorf("/proc is searched before %s", name)
			}
			d.guard(r, time.Hour, c.over)
			d.wantFate(name+": the command, which only a search finds,", command, syscall.SIGKILL)
			d.programs.addHolder(r, a.ID.InJob(), syscall.SIGKILL) // it has the lock descriptor too
			d.wantFate(name+": the application", a.Sleeper, testbed.Spared)
			if c.over {
				d.wantKillReports(name, 1)
			}
		})
	}
}

func TestKill_EndsACommandThatStartsAfterTheSession(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		job := d.expectCommand(a, 0)
		d.guard(d.recordOf(a), 0, true)
		command := testbed.StartMarkedSleeper(d.t, job, "")
		time.Sleep(time.Second)
		d.wantFate("the command", command, syscall.SIGKILL)
	})
}

func TestKill_SparesTheChildrenOfAnApplicationWithoutAJob(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		plain, job := d.loggedIn(client.ReleaseLocks, 0), d.withJob(0)
		child, holder := d.heir(plain), d.heir(job)
		d.pass((*killing).killLostJobs, d.programs.List()...)
		d.wantFate("the child of the application", child, testbed.Spared)
		d.wantFate("the child of the job", holder, syscall.SIGKILL)
	})
}

func TestKill_SparesAProgramThatNoLongerUsesItsLocks(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for name, c := range map[string]struct {
			after func(a *applicant, r *Record)
			want  syscall.Signal
		}{
			"a logout":           {func(_ *applicant, r *Record) { d.programs.logOutAfterJobs(r) }, testbed.Spared},
			"its session's end":  {func(_ *applicant, r *Record) { d.programs.forget(r) }, testbed.Spared},
			"an exit":            {func(a *applicant, _ *Record) { a.Fate() }, testbed.Spared},
			"an incomplete note": {func(a *applicant, _ *Record) { d.must(os.WriteFile(d.fileOf(a, FamilyDir), []byte("logged"), 0)) }, syscall.SIGKILL},
		} {
			a := d.leasedHolder(time.Minute)
			r := d.recordOf(a)
			c.after(a, r)
			d.guard(r, time.Hour, false)
			d.wantFate("after "+name+", the program", a.Sleeper, c.want)
			d.wantKillReports("after "+name, map[syscall.Signal]int{syscall.SIGKILL: 1}[c.want])
		}
	})
}

func TestKill_EndsTheCommandOfAProgramThatHasLoggedOut(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.leasedHolder(time.Minute)
		command := d.knownCommand(a, 0)
		d.programs.logOutAfterJobs(d.recordOf(a))
		d.guard(d.recordOf(a), time.Hour, false)
		d.wantFate("the command", command, syscall.SIGKILL)
		d.wantFate("the program", a.Sleeper, testbed.Spared)
	})
}

func TestKill_EndsAndReportsHoldersThatOutliveTheProgram(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for _, want := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
			a := d.leasedHolder(time.Minute)
			r, holders := d.recordOf(a), []*testbed.Sleeper{d.heir(a), d.heir(a)}
			a.Fate()
			d.guard(r, map[syscall.Signal]time.Duration{syscall.SIGTERM: r.Lease.Term, syscall.SIGKILL: r.Lease.Kill}[want], false)
			for _, holder := range holders {
				d.wantFate("a holder", holder, want)
			}
			d.wantKillReports(want.String(), 1)
		}
	})
}

func TestKill_OfAJobInDoubtWaitsForNoSearch(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		job, err := d.addJob(a, 0)
		d.must(err)
		d.heir(a)
		d.must(errorOf(d.local.DoomJob(a.ctx, &gulmv1.DoomJobRequest{Job: job, InDoubt: true})))
		defer d.programs.FinishKills(KillTimeout)
		defer d.blockSearches()()
		d.programs.KillAllJobs()
		d.awaitRealExit("the job", a.Sleeper)
	})
}

// A lease and a maximum run time may end in the same pass.
func TestKill_IsNotWeakenedByALaterWarning(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.withJob(time.Minute)
		holder := d.heir(a)
		d.pass(func(k *killing) {
			if !k.afterSearch {
				k.order(killOrder{reason: leaseExpiring, signal: syscall.SIGKILL})
				k.order(killOrder{reason: maxTimeOver, signal: syscall.SIGTERM})
			}
		}, d.recordOf(a))
		d.wantFate("during the search, the holder", holder, syscall.SIGKILL)
	})
}

func TestKill_GraceCountsFromTheFirstWarningOfTheLease(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for _, c := range []struct {
			first, second gulmv1.KillReason
			beginsAgain   bool
		}{
			{leaseExpiring, leaseExpiring, false},
			{leaseExpiring, maxTimeOver, false},
			{maxTimeOver, maxTimeOver, false},
			{maxTimeOver, leaseExpiring, true},
		} {
			a := d.withJob(0)
			r, want := d.recordOf(a), ending{Reason: c.first, At: 1, Program: true}
			d.must(d.programs.update(r, func() { r.Ending = want }))
			d.condemn(r, c.second) // finds a job that is new
			if got := d.programs.endingOf(r); (got != want) != c.beginsAgain || c.beginsAgain && got.Reason != c.second {
				d.t.Errorf("%v after %v: %+v", c.second, c.first, got)
			}
		}
		idle := d.recordOf(d.loggedIn(client.ReleaseLocks, 0))
		if d.condemn(idle, leaseExpiring); d.programs.endingOf(idle) != (ending{}) {
			d.t.Error("the grace begins without a warning")
		}
	})
}

func TestWarning_ContinuesAStoppedProcessOnce(t *testing.T) {
	s := testbed.StartMarkedSleeper(t, "none", "trap '' TERM")
	var w warning
	for _, warned := range []bool{true, false} {
		if err := s.Cmd.Process.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		testbed.AwaitKernel(t, "the stop", s.ID.IsStopped)
		if w.send(proc.Linux{}, []jobtree.Process{s.ID.InJob()}); s.ID.IsStopped() == warned {
			t.Errorf("the process is warned: %v, want %v", !warned, warned)
		}
	}
}

func TestSearch_RestsOnlyIfItRepeatsTheLastOne(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		r := d.recordOf(d.loggedIn(client.ReleaseLocks, 0))
		claim := func(what string, newVictim, toKill, want bool) {
			d.t.Helper()
			if d.programs.claimSearch(r, newVictim, toKill) != want {
				d.t.Fatalf("%s gets a search: %v", what, !want)
			}
		}
		finish := func() { d.programs.searchRemains([]*killing{{r: r}}) }
		claim("the first SIGTERM", false, false, true)
		claim("a repetition during that search", false, false, false)
		claim("the first SIGKILL", false, true, true)
		claim("a new victim", true, false, true)
		claim("the second SIGKILL", false, true, false)
		for range 3 {
			finish()
		}
		for range 20 {
			time.Sleep(maxSearchRest)
			claim("a repetition after the longest rest", false, true, true)
			finish()
		}
		claim("a new victim during a rest", true, true, true)
		finish()
		claim("its first repetition", false, true, true)
	})
}

func TestLease_EarlierOfLoginAndJobApplies(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for _, c := range [][2]time.Duration{{time.Minute, time.Hour}, {time.Hour, time.Minute}} {
			a := d.leasedHolder(c[0])
			d.must(errorOf(d.addJob(a, c[1])))
			holder := d.heir(a)
			d.guard(d.recordOf(a), time.Minute, false)
			d.wantFate(fmt.Sprintf("with the leases %v, the holder", c), holder, syscall.SIGKILL)
		}
	})
}

func TestLease_LeadCountsSessionsAndJobs(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		d.loggedIn(client.ReleaseLocks, 0)
		for jobs, want := range []int{2, 2, 2, 3} {
			if got := d.programs.crowd(); got != want {
				d.t.Errorf("2 sessions with %d jobs count as %d", jobs, got)
			}
			d.expectCommand(a, time.Minute)
		}
	})
	if got := withLead(-time.Millisecond, maxLeased); got > 0 {
		t.Errorf("a proof from the future is a silence of %v", got)
	}
}

func TestLease_NeedsTheDaemonWhileAnyProcessRuns(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for name, c := range map[string]struct {
			leave func(*applicant)
			want  bool
		}{
			"nothing":     {func(a *applicant) { a.Fate() }, false},
			"the program": {func(*applicant) {}, true},
			"a holder":    {func(a *applicant) { d.heir(a); a.Fate() }, true},
			"a job from before the first grant": {func(a *applicant) {
				d.must(errorOf(d.addJob(a, 0)))
				d.programs.logOutAfterJobs(d.recordOf(a))
			}, true},
		} {
			a := d.loggedIn(client.ReleaseLocks, time.Minute)
			r := d.recordOf(a)
			c.leave(a)
			d.must(d.programs.endWaiting(r))
			if got := d.programs.HasLeases(); got != c.want {
				d.t.Errorf("%s runs: %v", name, got)
			}
			d.programs.forget(r)
		}
	})
}

func TestLease_BeginsBeforeAnyMessageThatMayGrant(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		r, passed := d.recordOf(d.loggedIn(client.ReleaseLocks, time.Minute)), 0
		pass := func(message *gulmv1.SessionReply) error {
			return d.programs.WitnessGrants(r, func(*gulmv1.SessionReply) error { passed++; return nil })(message)
		}
		event, file := &gulmv1.SessionReply{Events: []*gulmv1.Event{{}}}, d.programs.waitingFile(r)
		d.must(os.Remove(file))
		d.must(os.MkdirAll(filepath.Join(file, "obstacle"), 0o700))
		if err := pass(event); err == nil || passed > 0 {
			d.t.Errorf("an event is passed on, although the lease cannot begin: %v", err)
		}
		d.must(os.Remove(filepath.Join(file, "obstacle")))
		for range 2 { // streams
			d.must(pass(event))
		}
		if d.programs.leaseOf(r).Kill == 0 || passed != 2 {
			d.t.Errorf("%d events were passed on, and the lease is %+v", passed, d.programs.leaseOf(r))
		}
	})
}

func TestKill_EndsTheHoldOnlyForALease(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		silent := func(k *killing) { k.guard(time.Hour, false) }
		for name, c := range map[string]struct {
			a              *applicant
			decide         judge
			killed, ending bool
		}{
			"a program with a lease":     {d.leasedHolder(time.Minute), silent, true, true},
			"a command with a lease":     {d.withCommand(time.Minute), silent, true, true},
			"one with a longer lease":    {d.withCommand(2 * time.Hour), silent, false, false},
			"one without":                {d.withCommand(0), silent, false, false},
			"the same after its session": {d.withCommand(0), (*killing).killLostJobs, true, false},
			"a leased job at a shutdown": {d.withJob(time.Minute), func(k *killing) {
				k.order(killOrder{reason: shuttingDown, signal: syscall.SIGKILL})
			}, true, false},
		} {
			r := d.recordOf(c.a)
			d.must(d.programs.setHold(r, minHold{For: math.MaxInt64}))
			d.pass(c.decide, r)
			if ended := d.programs.holdLeft(r) == 0; ended != c.ending {
				d.t.Errorf("%s: the hold has ended: %v", name, ended)
			}
			d.wantKillReports(name, map[bool]int{true: 1}[c.killed])
		}
	})
}

func TestKill_EndsTheHoldsOfUnfinishedInnerJobs(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		held := func() *Record {
			r := d.recordOf(d.loggedIn(client.ReleaseLocks, 0))
			d.must(d.programs.setHold(r, minHold{For: math.MaxInt64}))
			return r
		}
		own, inner, finished, other := held(), held(), held(), held()
		d.programs.loggedOut(finished)
		d.programs.dropHolds(jobtree.Condemned{Logins: []string{own.LoginID}, Keepers: []jobtree.Process{inner.process().InJob(), finished.process().InJob()}})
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
