package programs

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
)

// pass runs a pass to its end, including the SIGTERM that waits for a line.
func (d *direct) pass(decide judge, sessions ...*Record) {
	d.programs.kill(sessions, decide)
	d.programs.FinishKills(KillTimeout)
}

func (d *direct) guard(r *Record, silence time.Duration, over bool) {
	d.pass(func(k *killing) { k.guard(silence, over) }, r)
}

func (d *direct) guardMaxTime(r *Record, now time.Duration) {
	d.pass(func(k *killing) { k.guardMaxTime(now) }, r)
}

func (d *direct) condemn(r *Record, reason gulmv1.KillReason) {
	d.pass(func(k *killing) { k.condemn(killOrder{reason: reason}) }, r)
}

// leasedJobs starts jobs with a lease of a minute. Each has a second process that only a search can find.
func (d *direct) leasedJobs(count int) (processes []*testbed.Sleeper) {
	for range count {
		a := d.withJob(time.Minute)
		processes = append(processes, a.Sleeper, d.heir(a))
	}
	return processes
}

func TestPass_SearchesOnceForAllJobs(t *testing.T) {
	const jobs = 8
	for name, c := range map[string]struct {
		end  func(*direct)
		want syscall.Signal
	}{
		"lease warning": {func(d *direct) {
			d.pass(func(k *killing) { k.guard(k.leaseOf(k.r).Term, false) }, d.programs.List()...)
		}, syscall.SIGTERM},
		"lease": {func(d *direct) {
			d.must(os.Remove(filepath.Join(d.programs.dir, "proof")))
			d.programs.guardAll()
		}, syscall.SIGKILL},
		"maximum run time": {func(d *direct) {
			for _, r := range d.programs.List() {
				d.must(d.programs.update(r, func() { r.Terms.Until = 1 }))
			}
			d.pass(func(k *killing) { k.guardMaxTime(host.SinceBoot()) }, d.programs.List()...)
		}, syscall.SIGTERM},
		"end of the session": {func(d *direct) { d.programs.KillAllJobs() }, syscall.SIGKILL},
		"cleanup after a stop": {func(d *direct) {
			d.must(os.Remove(filepath.Join(d.programs.dir, "proof")))
			p, err := Open(d.programs.dir, nil, realKernel{}, d.log)
			d.must(err)
			p.Close()
		}, syscall.SIGKILL},
	} {
		withManualPasses(t, func(d *direct) {
			processes, before := d.leasedJobs(jobs), jobtree.Searches()
			c.end(d)
			d.programs.FinishKills(KillTimeout)
			if got := jobtree.Searches() - before; got != 1 {
				d.t.Errorf("%s: %d searches for %d jobs, want 1", name, got, jobs)
			}
			for _, s := range processes {
				d.wantFate(name+": a process", s, c.want)
			}
			if got := len(openKillReports(d.programs.dir, host.SinceBoot, d.log).pending); got != jobs {
				d.t.Errorf("%s: %d reports for %d jobs", name, got, jobs)
			}
		})
	}
}

// awaitRealExit polls without the clock of the bubble, which stands still while a goroutine waits for a mutex.
func (d *direct) awaitRealExit(what string, s *testbed.Sleeper) {
	d.t.Helper()
	pause := syscall.NsecToTimespec(time.Millisecond.Nanoseconds())
	for range proctest.Deadline / time.Millisecond {
		if !s.ID.InJob().Alive() {
			return
		}
		_ = syscall.Nanosleep(&pause, nil) // an interruption only shortens the patience
	}
	d.t.Errorf("%s is not killed", what)
}

// blockSearches keeps a search for descriptors running until the result is called.
func (d *direct) blockSearches() (unblock func()) {
	a := d.loggedIn(client.ReleaseLocks, 0)
	d.heir(a)
	blocked, release := make(chan struct{}), make(chan struct{})
	go jobtree.FindHolders([]jobtree.Descriptor{{Suffix: d.programs.Find(a.loginID).descriptor(), Found: func(jobtree.Named) {
		close(blocked)
		<-release
	}}})
	<-blocked
	return func() { close(release) }
}

func TestPass_NothingDelaysASignal(t *testing.T) {
	for name, block := range map[string]func(d *direct, other *Record) (unblock func()){
		"a search": func(d *direct, _ *Record) func() { return d.blockSearches() },
		"a report": func(d *direct, _ *Record) func() {
			d.programs.killed.mu.Lock()
			return d.programs.killed.mu.Unlock
		},
		"another job": func(_ *direct, other *Record) func() {
			other.killing.Lock()
			return other.killing.Unlock
		},
	} {
		withManualPasses(t, func(d *direct) {
			other, first, second, fenced := d.withJob(time.Minute), d.withJob(time.Minute), d.withJob(time.Minute), d.withJob(0)
			program := d.loggedIn(client.ReleaseLocks, time.Minute)
			d.must(d.programs.endWaiting(d.programs.Find(program.loginID)))
			heirs := []*testbed.Sleeper{d.heir(other), d.heir(first), d.heir(second)}
			unblock := block(d, d.programs.Find(other.loginID))

			for _, all := range [][]*applicant{{other, first, fenced, program}, {second}} {
				var sessions []*Record
				for _, a := range all {
					sessions = append(sessions, d.programs.Find(a.loginID))
				}
				d.programs.startKill(sessions, func(k *killing) { k.guard(math.MaxInt64, false) })
			}
			d.awaitRealExit("beside "+name+", a job of the same pass", first.Sleeper)
			d.awaitRealExit("beside "+name+", a program", program.Sleeper)
			d.awaitRealExit("beside "+name+", a job of the next pass", second.Sleeper)

			unblock()
			d.programs.FinishKills(KillTimeout)
			for _, s := range append(heirs, other.Sleeper) {
				d.wantFate("after "+name+", a process", s, syscall.SIGKILL)
			}
			d.wantFate("the job without a lease", fenced.Sleeper, testbed.Spared)
		})
	}
}

func TestPass_KillsWhatAnEarlierSearchHasFound(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.withJob(time.Minute)
		heir, r := d.heir(a), d.programs.Find(a.loginID)
		d.programs.searchRemains([]*killing{{r: r, forHolders: syscall.SIGTERM}})
		defer d.programs.FinishKills(KillTimeout)
		defer d.blockSearches()()
		d.programs.startKill([]*Record{r}, func(k *killing) { k.guard(time.Hour, false) })
		d.awaitRealExit("the holder of the descriptor", heir)
	})
}

func TestPass_KillsAHolderAsSoonAsItIsFound(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for signal, want := range map[syscall.Signal]syscall.Signal{syscall.SIGTERM: testbed.Spared, syscall.SIGKILL: syscall.SIGKILL} {
			a := d.withJob(time.Minute)
			heir, r := d.heir(a), d.programs.Find(a.loginID)
			d.condemn(r, leaseExpiring)
			d.programs.searchRemains([]*killing{{r: r, forHolders: signal}})
			d.wantFate("in a search for "+signal.String()+", the holder", heir, want)
		}
	})
}

// The pass after the search has to find the holder alive, or its kill would get no report.
func TestPass_KillsNoHolderBeforeItIsAnnounced(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.withJob(time.Minute)
		heir := d.heir(a)
		d.programs.searchRemains([]*killing{{r: d.recordOf(a), forHolders: syscall.SIGKILL}})
		d.wantFate("the holder", heir, testbed.Spared)
	})
}

func TestPass_KillsHoldersThatOutlastTheLostJob(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.withJob(0)
		heir, r := d.heir(a), d.programs.Find(a.loginID)
		d.wantFate("the job", a.Sleeper, testbed.Spared)
		d.pass(func(k *killing) {
			if k.afterSearch { // a slow search ends after the job's removal
				k.jobs.Keepers(r.LoginID)
				k.jobs.Clean(r.LoginID)
			}
			k.killLostJobs()
		}, r)
		d.wantFate("the holder", heir, syscall.SIGKILL)
	})
}

// The daemon may crash in the grace period.
func TestPass_NextProcessContinuesAfterTheWarning(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.withJob(time.Minute)
		r := d.programs.Find(a.loginID)
		d.must(d.programs.setHold(r, minHold{For: math.MaxInt64}))
		k := &killing{Programs: d.programs, pass: d.programs.newPass(), r: r}
		k.carryOut(func(k *killing) { k.guard(k.leaseOf(r).Term, false) }) // without step 2
		d.awaitRealExit("the job", a.Sleeper)

		next := &Programs{dir: d.programs.dir, byID: map[string]*Record{}}
		d.must(next.load())
		if saved := next.byID[r.LoginID]; saved.Ending.Reason != leaseExpiring || saved.Hold.For != 0 {
			d.t.Errorf("the record has %+v and %+v", saved.Ending, saved.Hold)
		}
		if got := len(openKillReports(d.programs.dir, host.SinceBoot, d.log).pending); got != 1 {
			d.t.Errorf("%d reports, want 1", got)
		}

		d.programs.FinishKills(KillTimeout)
		heir := d.heir(a)
		r.remains, r.warning = remains{}, warning{} // as in the next process
		d.guard(r, d.programs.leaseOf(r).Term, false)
		if got := d.programs.holders(r); len(got) != 1 {
			d.t.Errorf("known holders before SIGKILL: %v, want one", got)
		}
		d.wantFate("the holder", heir, testbed.Spared)
	})
}

// A handler of SIGTERM may start processes, which inherit the descriptor and are found by the search.
func TestPass_WarnsNoProcessThatStartsAfterTheWarning(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.withJob(time.Minute)
		older, r := d.heir(a), d.programs.Find(a.loginID)
		unblock := d.blockSearches()
		d.programs.startKill([]*Record{r}, func(k *killing) { k.guard(k.leaseOf(r).Term, false) })
		d.awaitRealExit("the job", a.Sleeper)
		younger := d.heir(a)
		unblock()
		d.programs.FinishKills(KillTimeout)
		d.wantFate("the older process", older, syscall.SIGTERM)
		d.wantFate("the younger process", younger, testbed.Spared)
	})
}

// The application keeps its descriptor, and outlives the order.
func TestPass_RestsBetweenSearchesThatFindNothing(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		own, err := os.Open(d.fileOf(a, FamilyDir))
		d.must(err)
		defer own.Close()
		d.must(syscall.Flock(int(own.Fd()), syscall.LOCK_SH))
		before := jobtree.Searches()
		for i := range 50 {
			d.pass(func(k *killing) { k.order(killOrder{reason: sessionOver, signal: syscall.SIGKILL}) }, d.programs.List()...)
			if got := jobtree.Searches() - before; i == 0 && got != 1 {
				d.t.Errorf("%d searches in the first pass, want 1", got)
			}
			time.Sleep(GuardPeriod)
		}
		if got := jobtree.Searches() - before; got < 3 || got > 10 {
			d.t.Errorf("%d searches in 50 passes, want 3 to 10", got)
		}
	})
}

func TestLease_LimitsJobsAndApplications(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		d.programs.leasedLimit = 2
		leased := &gulmv1.Program{LeaseMs: time.Minute.Milliseconds()}
		program, job := d.loggedIn(client.ReleaseLocks, time.Minute), d.loggedIn(client.ReleaseLocks, 0)
		id, err := d.addJob(job, time.Minute)
		d.must(err)

		waiting := d.loggedIn(client.ReleaseLocks, 0)
		_, jobErr := d.addJob(waiting, time.Minute)
		for _, err := range []error{jobErr, d.tryLogin(d.newApplicant(), leased)} {
			if !errors.Is(err, gulmerr.ErrLimit) || !strings.Contains(err.Error(), "2 jobs and applications with a lease") {
				d.t.Errorf("beyond the limit: %v", err)
			}
		}
		if _, err := d.addJob(program, 0); err != nil {
			d.t.Errorf("a job of an application whose lease has not begun: %v", err)
		}
		d.must(d.programs.endWaiting(d.programs.Find(program.loginID)))
		if _, err := d.addJob(program, 0); !errors.Is(err, gulmerr.ErrLimit) {
			d.t.Errorf("a job of an application with a lease: %v", err)
		}
		d.must(d.tryLogin(program, leased)) // a repetition
		d.withJob(0)
		_, err = d.local.DropJob(job.ctx, &gulmv1.DropJobRequest{Job: id})
		d.must(err)
		_, err = d.addJob(waiting, time.Minute)
		d.must(err)

		d.programs.leasedLimit = maxLeased
		for expiry, admitted := range map[time.Duration]bool{12 * time.Millisecond: false, 18 * time.Millisecond: true} {
			done, err := d.programs.admitLeased(jobtree.User{}, expiry)
			if err == nil {
				done()
			}
			if (err == nil) != admitted {
				d.t.Errorf("a third one with an expiry time of %v: %v", expiry, err)
			}
		}
	})
}

// The cleanup after a stop waits for a slow search only then.
func TestPass_HasLostLocks(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		r := d.programs.Find(d.withJob(0).loginID)
		for _, c := range []struct {
			what   string
			change func()
			want   bool
		}{
			{"a maximum run time", func() { r.Terms.Until = 1 }, false},
			{"a lease that lasts", func() { r.Terms.Exec.Lease.Kill = math.MaxInt64 }, false},
			{"a lease that is over", func() { r.Terms.Exec.Lease.Kill = math.MinInt64 }, true},
			{"an earlier session", func() { r.Terms, r.Daemon = JobTerms{}, r.Daemon-1 }, true},
		} {
			d.must(d.programs.update(r, c.change))
			if got := d.programs.HasLostLocks(); got != c.want {
				d.t.Errorf("with %s: %v", c.what, got)
			}
		}
	})
}
