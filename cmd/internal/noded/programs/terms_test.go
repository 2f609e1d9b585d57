package programs

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc/peer"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/testbed"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/timing"
)

// onSocketOf returns the context of an applicant's call on the socket of a lockspace.
func (a *applicant) onSocketOf(lockspace string) context.Context {
	return peer.NewContext(a.ctx, &peer.Peer{AuthInfo: Caller{Process: a.ID, Lockspaces: []string{lockspace}}})
}

func TestAddJob_ChecksItsTerms(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a, long := d.loggedIn(client.ReleaseLocks, 0), make([]byte, maxJobText+1)
		for name, c := range map[string]struct {
			ctx  context.Context
			req  *gulmv1.AddJobRequest
			want error
		}{
			"the socket's lockspace": {a.onSocketOf("web"), &gulmv1.AddJobRequest{Lockspace: []byte("web")}, nil},
			"another lockspace":      {a.onSocketOf("web"), &gulmv1.AddJobRequest{Lockspace: []byte("jobs")}, gulmerr.ErrPermission},
			"the longest names":      {a.ctx, &gulmv1.AddJobRequest{Lockspace: long[1:], Lock: long[1:]}, nil},
			"a longer lockspace":     {a.ctx, &gulmv1.AddJobRequest{Lockspace: long}, gulmerr.ErrInvalid},
			"a longer lock":          {a.ctx, &gulmv1.AddJobRequest{Lock: long}, gulmerr.ErrInvalid},
			"a negative run time":    {a.ctx, &gulmv1.AddJobRequest{MaxTimeMs: -1}, gulmerr.ErrInvalid},
		} {
			c.req.LoginId, c.req.NoCgroup = a.loginID, "test"
			if _, err := d.local.AddJob(c.ctx, c.req); !errors.Is(err, c.want) {
				d.t.Errorf("%s: %v, want %v", name, err, c.want)
			}
		}
	})
}

func TestAddJob_LeavesNoJobIfItsTermsAreNotRecorded(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		file := d.fileOf(a, RecordDir)
		d.must(errors.Join(os.Remove(file), os.MkdirAll(filepath.Join(file, "obstacle"), 0o700)))
		if _, err := d.addJob(a, time.Minute); err == nil || d.programs.HasLeases() {
			d.t.Errorf("a leased job is left: %v", err)
		}
		d.must(os.RemoveAll(file))
		if _, err := d.addJob(a, time.Minute); err != nil || !d.programs.HasLeases() {
			d.t.Errorf("no leased job without the obstacle: %v", err)
		}
	})
}

func TestDropJob_EndsOnlyTheLeaseOfTheCallersJob(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		job, err := d.addJob(a, time.Minute)
		d.must(err)
		drop := func(from *applicant, job string) error {
			return errorOf(d.local.DropJob(from.ctx, &gulmv1.DropJobRequest{Job: job}))
		}
		if drop(d.newApplicant(), job) == nil {
			d.t.Error("another process may drop the job")
		}
		d.must(drop(a, d.expectCommand(a, 0)))
		holder := d.heir(a)
		d.guard(time.Hour, false)
		d.wantFate("a holder of the job's descriptor", holder, syscall.SIGKILL)
	})
}

func TestJobInDoubt_LosesItsHoldOnlyOnItsOwnersWord(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for name, call := range map[string]func(ctx context.Context, job string, inDoubt bool) error{
			"DoomJob": func(ctx context.Context, job string, inDoubt bool) error {
				return errorOf(d.local.DoomJob(ctx, &gulmv1.DoomJobRequest{Job: job, InDoubt: inDoubt}))
			},
			"KillJob": func(ctx context.Context, job string, inDoubt bool) error {
				return errorOf(d.local.KillJob(ctx, &gulmv1.KillJobRequest{Job: job, InDoubt: inDoubt}))
			},
		} {
			for _, c := range []struct{ own, inDoubt bool }{{true, true}, {true, false}, {false, true}} {
				a := d.loggedIn(client.ReleaseLocks, 0)
				job, err := d.addJob(a, time.Minute)
				d.must(errors.Join(err, d.programs.setHold(d.recordOf(a), minHold{For: math.MaxInt64})))
				from := a
				if !c.own {
					from = d.newApplicant()
				}
				what, announced := fmt.Sprintf("%s, %+v", name, c), c.own && c.inDoubt
				err = call(from.ctx, job, c.inDoubt)
				if left := d.programs.holdLeft(d.recordOf(a)); (err == nil) != c.own || (left == 0) != announced {
					d.t.Errorf("%s: %v, and the hold lasts %v", what, err, left)
				}
				d.wantKillReports(what, map[bool]int{true: 1}[announced])
			}
		}
	})
}

func TestKillJob_LateReportNamesOnlyWhatTheCallerMay(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a, other := d.loggedIn(client.ReleaseLocks, 0), d.loggedIn(client.ReleaseLocks, 0)
		unpaced, cancel := context.WithCancel(a.ctx)
		cancel()
		named, unnamed := []string{d.recordOf(a).String()}, []string{fmt.Sprintf("application[%d]", a.ID.PID)}
		for name, c := range map[string]struct {
			ctx       context.Context
			login     *applicant
			lockspace string
			want      []string
		}{
			"its session":       {a.onSocketOf("web"), a, "web", named},
			"another session":   {a.ctx, other, "web", unnamed},
			"another lockspace": {a.onSocketOf("web"), a, "jobs", nil},
			"no lockspace":      {a.ctx, a, "", nil},
			"not its turn":      {unpaced, a, "web", nil},
		} {
			job := &gulmv1.AddJobRequest{LoginId: c.login.loginID, Lockspace: []byte(c.lockspace)}
			_, _ = d.local.KillJob(c.ctx, &gulmv1.KillJobRequest{Job: name, Unreported: job}) // the job is gone
			var got []string
			d.must(d.programs.FlushKills(d.t.Context(), func(_ context.Context, req *gulmv1.ReportKillRequest) error {
				got = append(got, req.GetProcess())
				return nil
			}))
			if !slices.Equal(got, c.want) {
				d.t.Errorf("%s: reports for %q, want %q", name, got, c.want)
			}
		}
	})
}

func TestMaxTime_IsTheShortestOfASession(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		for _, c := range []struct {
			ms      int64
			overdue bool
		}{{math.MaxInt64, false}, {1000, true}, {math.MaxInt64, true}} {
			d.must(errorOf(d.ask(a, &gulmv1.AddJobRequest{MaxTimeMs: c.ms})))
			if got := d.programs.termsOf(d.recordOf(a)).Until <= d.kernel.Uptime()+time.Hour; got != c.overdue {
				d.t.Errorf("an hour after a job with %d ms, the session is overdue: %v", c.ms, got)
			}
		}
	})
}

// Any child of an application has the lock descriptor until its exec.
func TestMaxTime_EndsACommandAndThenWhatItsApplicationLeaves(t *testing.T) {
	for name, leave := range map[string]func(*direct, *applicant){"exit": func(_ *direct, a *applicant) { a.Fate() }, "logout": (*direct).logOut} {
		withManualPasses(t, func(d *direct) {
			a, command, start := d.withCommand(0, &gulmv1.AddJobRequest{MaxTimeMs: 1000})
			holder := d.heir(a)
			start()
			d.passAfter(time.Second)
			d.wantSent("the command", command, term, cont)
			d.awaitExit(command)
			d.passAfter(time.Hour)
			d.wantSent("while the application goes on, a holder", holder)
			leave(d, a)
			d.passAfter(time.Minute)
			d.wantFate("after its "+name+", the holder", holder, kill)
			d.wantSent("the application", a.Sleeper)
		})
	}
}

func TestDamagedJobFile_LosesNoDeadline(t *testing.T) {
	for name, req := range map[string]*gulmv1.AddJobRequest{
		"lease": {Exec: true, LeaseMs: shortLease.Milliseconds()}, "maximum run time": {Exec: true, MaxTimeMs: 60_000},
	} {
		for _, hasExited := range []bool{false, true} {
			withManualPasses(t, func(d *direct) {
				a := d.loggedIn(client.ReleaseLocks, 0)
				job, err := d.ask(a, req)
				d.must(errors.Join(err, os.Truncate(filepath.Join(d.dir, jobs.Dir, job), 20)))
				left := []*testbed.Sleeper{d.heir(a), a.Sleeper}
				if hasExited {
					left = left[:1]
					a.Fate()
				}
				d.restart()
				d.wantSent("before the deadline, a holder", left[0])
				time.Sleep(time.Minute)
				d.guard(termAt, false)
				for _, s := range left {
					d.wantFate(fmt.Sprintf("%s, command has exited: %v: a process", name, hasExited), s, term)
				}
			})
		}
	}
}

// The grace period is whole even if the job is long overdue, or its end was announced for another reason.
func TestMaxTime_KillsAfterTheGrace(t *testing.T) {
	for _, late := range []time.Duration{0, time.Hour} {
		withManualPasses(t, func(d *direct) {
			d.kernel.isDeaf = true
			a := d.loggedIn(client.ReleaseLocks, 0)
			job, err := d.ask(a, &gulmv1.AddJobRequest{Exec: true, MaxTimeMs: time.Hour.Milliseconds()})
			d.must(errors.Join(err, errorOf(d.local.DoomJob(a.ctx, &gulmv1.DoomJobRequest{Job: job, InDoubt: true}))))
			d.passAfter(time.Hour - 1)
			d.wantSent("before its time, the job", a.Sleeper)
			d.passAfter(1 + late)
			d.passAfter(timing.EndGrace - 1)
			d.wantSent("in the grace period, the job", a.Sleeper, term, cont)
			d.passAfter(1)
			d.wantSent("after it, the job", a.Sleeper, term, cont, kill)
		})
	}
}

func TestMayName(t *testing.T) {
	ctx := peer.NewContext(t.Context(), &peer.Peer{AuthInfo: Caller{Lockspaces: []string{"web"}}})
	for lockspace, want := range map[string]bool{"": true, "web": true, "jobs": false} {
		if got := mayName(ctx, []byte(lockspace)); got != want {
			t.Errorf("%q: %v", lockspace, got)
		}
	}
}

func TestMinHold_countsFromTheStart(t *testing.T) {
	now := host.SinceBoot()
	for _, c := range []struct {
		hold        minHold
		least, most time.Duration
	}{
		{minHold{}, 0, 0},
		{minHold{now - 2*time.Hour, time.Hour}, 0, 0},
		{minHold{now - time.Hour, 3 * time.Hour}, time.Hour, 2 * time.Hour},
		{minHold{now + 9*time.Hour, time.Hour}, time.Hour, time.Hour}, // a record of an earlier boot
	} {
		if left := c.hold.left(host.SinceBoot()); left < c.least || left > c.most {
			t.Errorf("%+v: %v left, want %v to %v", c.hold, left, c.least, c.most)
		}
	}
}

func TestBegin_LeavesNoGrantWithoutItsJob(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.newApplicant()
		_, err := d.programs.Add(Caller{Process: a.ID}, &gulmv1.LoginRequest{LoginId: a.loginID}, Request{ID: "a"}, nodeSession)
		d.must(err)
		begin := func() error {
			req := &gulmv1.AddJobRequest{CommandOnly: true, LeaseMs: shortLease.Milliseconds()}
			return d.programs.Begin(a.ctx, d.recordOf(a), jobs.Exec, Grant{Token: 1, Slot: 1, Lease: shortLease}, time.Hour, req)
		}
		d.kernel.guardErr = context.Canceled // as when the daemon exits meanwhile
		if begin() == nil {
			d.t.Fatal("a leased job has begun without a guard")
		}
		d.kernel.guardErr = nil
		d.restart()
		if r := d.recordOf(a); !d.programs.IsWaiting(r) || d.programs.hasHold(r) {
			d.t.Errorf("the next process would repeat a grant whose lease ends no job: %+v, hold %v", r.Grant, r.Hold)
		}
		d.must(begin())
		if d.programs.IsWaiting(d.recordOf(a)) || !d.programs.HasLeases() {
			d.t.Error("no leased job with a guard")
		}
	})
}
