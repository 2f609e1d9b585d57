package programs

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// withCommand is withJob for a lease that only the job's own record has, as with client.Command or from release 0.3.0.
func (d *direct) withCommand(lease time.Duration) *applicant {
	a := d.withJob(lease)
	r := d.programs.Find(a.loginID)
	d.must(d.programs.update(r, func() { r.Terms = JobTerms{} }))
	return a
}

func TestLease_Deadlines(t *testing.T) {
	const lease, term, kill = 11 * time.Second, 8 * time.Second, 10 * time.Second // nodes expire after 6 s
	withManualPasses(t, func(d *direct) {
		for _, c := range []struct {
			silence time.Duration
			over    bool
			// The fates of a program with a lease, of a job with one, and of a job without.
			program, leased, fenced syscall.Signal
		}{
			{term - 1, false, testbed.Spared, testbed.Spared, testbed.Spared},
			{term, false, syscall.SIGTERM, syscall.SIGTERM, testbed.Spared},
			{kill - 1, false, syscall.SIGTERM, syscall.SIGTERM, testbed.Spared},
			{kill, false, syscall.SIGKILL, syscall.SIGKILL, testbed.Spared},
			{0, true, syscall.SIGKILL, syscall.SIGKILL, syscall.SIGKILL},
		} {
			program, leased, fenced := d.loggedIn(client.ReleaseLocks, lease), d.withJob(lease), d.withJob(0)
			d.must(d.programs.endWaiting(d.programs.Find(program.loginID)))
			heir, jobHeir, standby := d.heir(program), d.heir(leased), d.loggedIn(client.ReleaseLocks, lease)
			command := d.withCommand(lease)
			for _, a := range []*applicant{program, leased, fenced, standby, command} {
				d.guard(d.programs.Find(a.loginID), c.silence, c.over)
			}
			when := fmt.Sprintf("silent for %v, session over: %v: ", c.silence, c.over)
			d.wantFate(when+"the program", program.Sleeper, c.program)
			d.wantFate(when+"its child", heir, c.program)
			d.wantFate(when+"the job with a lease", leased.Sleeper, c.leased)
			d.wantFate(when+"a holder of its descriptor", jobHeir, c.leased)
			d.wantFate(when+"a program that only waits", standby.Sleeper, testbed.Spared)
			if killed := command.Fate() == syscall.SIGKILL; killed != (c.leased == syscall.SIGKILL) {
				d.t.Errorf("%sa job whose session has no lease is killed: %v", when, killed)
			}
			d.wantFate(when+"the job without", fenced.Sleeper, c.fenced)
		}
	})
}

func TestLease_IsOverWithoutAProofOfLife(t *testing.T) {
	dir := proctest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		p, err := Open(dir, willingServers{}, realKernel{}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		for lease, want := range map[time.Duration]syscall.Signal{0: testbed.Spared, 100_000 * time.Hour: syscall.SIGKILL} {
			s := testbed.StartSleeper(t)
			p.mu.Lock()
			p.byID["01"] = &Record{LoginID: "01", PID: s.ID.PID, Started: s.ID.Started, Lease: newLeaseDeadlines(lease, time.Minute)}
			p.mu.Unlock()
			time.Sleep(2 * GuardPeriod)
			if got := s.Fate(); got != want {
				t.Errorf("lease %v: signal %d, want %d", lease, got, want)
			}
		}
	})
}

func TestJob_IsKilledOnlyForItsOwner(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for own, want := range map[bool]syscall.Signal{true: syscall.SIGKILL, false: testbed.Spared} {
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

func TestLease_ManyJobsAreKilledEarlier(t *testing.T) {
	for _, c := range []struct {
		lease, want time.Duration
		jobs        int
	}{
		{30 * time.Second, 0, 49},
		{30 * time.Second, time.Second, 500},
		{30 * time.Second, 2 * time.Second, 100 * maxLeased},
		{6 * time.Second, 400 * time.Millisecond, maxLeased},
	} {
		d := newLeaseDeadlines(c.lease, 6*time.Second)
		if due := d.Kill - c.want; withLead(due, c.jobs) < d.Kill || withLead(due-1, c.jobs) >= d.Kill || due <= d.Term {
			t.Errorf("lease %v, %d jobs: SIGKILL is not due %v early, and after SIGTERM", c.lease, c.jobs, c.want)
		}
	}
	if got := withLead(math.MaxInt64, maxLeased); got != math.MaxInt64 {
		t.Errorf("the longest silence becomes %v", got)
	}
	withManualPasses(t, func(d *direct) {
		for jobs, want := range map[int]syscall.Signal{1: syscall.SIGTERM, 500: syscall.SIGKILL} {
			a := d.withJob(time.Minute)
			d.pass(func(k *killing) {
				k.jobCount = jobs
				k.guard(k.leaseOf(k.r).Kill-time.Second, false)
			}, d.programs.Find(a.loginID))
			d.wantFate(fmt.Sprintf("one of %d jobs", jobs), a.Sleeper, want)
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

func TestLease_KillFollowsTheWarningDespiteARenewal(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for ago, want := range map[time.Duration]syscall.Signal{-time.Hour: testbed.Spared, endGrace: syscall.SIGKILL} {
			a := d.withJob(time.Minute)
			r := d.programs.Find(a.loginID)
			d.condemn(r, leaseExpiring)                   // as if it had ignored SIGTERM
			d.guard(r, d.programs.leaseOf(r).Term, false) // which is not repeated
			d.must(d.programs.update(r, func() { r.Ending.At -= ago }))
			d.guard(r, 0, false)
			d.wantFate("the job", a.Sleeper, want)
		}
	})
}

func TestLease_SparesAProgramWhoseExecHasFailed(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for dropped, want := range map[bool]syscall.Signal{true: testbed.Spared, false: syscall.SIGKILL} {
			a := d.loggedIn(client.ReleaseLocks, 0)
			id, err := d.addJob(a, time.Minute)
			d.must(err)
			if dropped {
				_, err = d.local.DropJob(a.ctx, &gulmv1.DropJobRequest{Job: id})
				d.must(err)
			}
			d.guard(d.programs.Find(a.loginID), time.Hour, false)
			d.wantFate("the program", a.Sleeper, want)
		}
	})
}

func TestDropped_IsNotKilledForItsLease(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for note, want := range map[string]syscall.Signal{"": syscall.SIGKILL, "logged out\n": testbed.Spared} {
			a := d.loggedIn(client.ReleaseLocks, time.Minute)
			r := d.programs.Find(a.loginID)
			if err := errors.Join(d.programs.endWaiting(r), os.WriteFile(d.programs.dir+r.descriptor(), []byte(note), 0)); err != nil {
				t.Error(err)
			}
			d.guard(r, time.Hour, false)
			d.wantFate("with the note "+note, a.Sleeper, want)
		}
	})
}

// slowKillLog makes each pass with a victim take a time, as a slow search would. The report follows the line in the log.
func slowKillLog(delay time.Duration) *slog.Logger {
	return slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.MessageKey && a.Value.String() == "job is killed" {
			time.Sleep(delay)
		}
		return a
	}}))
}

func TestLastKill_OutlastsABusyPassAndItsOwn(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		synctest.Wait()
		d.programs.Log = slowKillLog(ExitPatience)
		began := time.Now()
		if d.programs.KillLeased(); time.Since(began) > 0 {
			d.t.Errorf("the exit takes %v without a lease", time.Since(began))
		}
		a := d.leasedHolder(time.Minute)
		r := d.recordOf(a)
		r.judged.Add(1)
		time.AfterFunc(KillTimeout-3*stopPeriod/2, func() { r.judged.Add(-1) })
		d.programs.KillLeased()
		if got := len(flushedLocks(d.programs.killed)); got != 1 {
			d.t.Errorf("%d reports at the exit, want 1", got)
		}
		d.wantFate("the program", a.Sleeper, syscall.SIGKILL)
	})
}

// silentKernel is a machine whose node has been silent for a given time.
type silentKernel struct {
	realKernel
	session uint64
	lasts   time.Duration
}

func (k silentKernel) Silence(string) (uint64, time.Duration, bool) { return k.session, k.lasts, true }

func TestGuard_StartsAPassOnlyAtADeadline(t *testing.T) {
	const lease, term, kill = 11 * time.Second, 8 * time.Second, 10 * time.Second
	for name, c := range map[string]struct {
		start func(*direct)
		dueAt time.Duration
	}{
		"an application": {func(d *direct) { d.loggedIn(client.ReleaseLocks, lease) }, term},
		"a job":          {func(d *direct) { d.withJob(lease) }, term},
		"a command":      {func(d *direct) { d.withCommand(lease) }, kill},
		"a command in a crowd": {func(d *direct) {
			d.withCommand(lease)
			for range GuardPeriod / leadPerJob {
				d.loggedIn(client.ReleaseLocks, 0)
			}
		}, kill - GuardPeriod},
	} {
		withManualPasses(t, func(d *direct) {
			c.start(d)
			for silence, want := range map[time.Duration]bool{c.dueAt - 1: false, c.dueAt: true} {
				d.programs.kernel = silentKernel{session: nodeSession.Number, lasts: silence}
				if got := d.programs.mayBeDue(); got != want {
					d.t.Errorf("%s after a silence of %v: due is %v", name, silence, got)
				}
			}
		})
	}
}

func TestGuard_StartsAPassWithoutSilence(t *testing.T) {
	for name, change := range map[string]func(*Record){
		"an earlier session":   func(r *Record) { r.Daemon-- },
		"a later session":      func(r *Record) { r.Daemon++ },
		"the maximum run time": func(r *Record) { r.Terms.Until = 1 },
		"a grace period":       func(r *Record) { r.Ending.Reason = leaseExpiring },
	} {
		withManualPasses(t, func(d *direct) {
			r := d.programs.Find(d.withJob(0).loginID)
			before := d.programs.mayBeDue()
			d.must(d.programs.update(r, func() { change(r) }))
			if after := d.programs.mayBeDue(); before || !after {
				d.t.Errorf("%s: due is %v before, and %v afterwards", name, before, after)
			}
		})
	}
}

func TestGuard_ReadsTheRecordsOnlyAfterTheirUse(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		d.loggedIn(client.ReleaseLocks, 0)
		p := d.programs
		p.kernel = silentKernel{session: nodeSession.Number, lasts: time.Minute}
		if p.mayBeDue() {
			d.t.Error("a pass is due without a lease")
		}
		if kept := p.mu.outlook; kept == nil || p.mayBeDue() || p.mu.outlook != kept {
			d.t.Error("the records were read again, although nothing has used them")
		}
		if d.loggedIn(client.ReleaseLocks, 11*time.Second); !p.mayBeDue() {
			d.t.Error("no pass is due for the lease of a new session")
		}
	})
}
