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
	"lock_gulmd/cmd/internal/testbed"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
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
		d.guard(d.recordOf(a), time.Hour, false)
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
			d.must(errorOf(d.local.AddJob(a.ctx, &gulmv1.AddJobRequest{LoginId: a.loginID, NoCgroup: "test", MaxTimeMs: c.ms})))
			if got := d.programs.termsOf(d.recordOf(a)).isOverdue(host.SinceBoot() + time.Hour); got != c.overdue {
				d.t.Errorf("an hour after a job with %d ms, the session is overdue: %v", c.ms, got)
			}
		}
	})
}

func TestMaxTime_EndsWhatIsLeftOfAJob(t *testing.T) {
	for name, leave := range map[string]func(*direct, *applicant) *testbed.Sleeper{
		"a command of an application that goes on": func(d *direct, a *applicant) *testbed.Sleeper { return d.knownCommand(a, 0) },
		"a holder of the descriptor": func(d *direct, a *applicant) *testbed.Sleeper {
			defer a.Fate()
			return d.heir(a)
		},
		"a command whose job record is lost": func(d *direct, a *applicant) *testbed.Sleeper {
			job, err := d.addJob(a, 0)
			d.must(errors.Join(err, d.programs.jobs.Drop(job, a.ID.InJob())))
			return a.Sleeper
		},
	} {
		withManualPasses(t, func(d *direct) {
			a := d.loggedIn(client.ReleaseLocks, 0)
			r, left := d.recordOf(a), leave(d, a)
			d.must(d.programs.update(r, func() { r.Terms.Until, r.Terms.Exec.Launcher = host.SinceBoot(), "" }))
			d.programs.guardAll()
			d.programs.FinishKills(KillTimeout)
			d.wantFate(name, left, syscall.SIGTERM)
		})
	}
}

func TestMaxTime_WarnsAHolderThatIsFoundAfterTheCommandHasExited(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		r, command, holder := d.recordOf(a), d.knownCommand(a, 0), d.heir(a)
		d.must(d.programs.update(r, func() { r.Terms.Until = 1 }))
		unblock := d.blockSearches()
		d.programs.startKill([]*Record{r}, func(k *killing) { k.guardMaxTime(1) })
		d.awaitRealExit("the command", command)
		unblock()
		d.programs.FinishKills(KillTimeout)
		d.wantFate("the holder", holder, syscall.SIGTERM)
		d.wantFate("the application", a.Sleeper, testbed.Spared)
	})
}

func TestMaxTime_WaitsBrieflyForTheExec(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for name, c := range map[string]struct {
			before func(*applicant, *Record)
			late   time.Duration
			want   syscall.Signal
		}{
			"before the exec":    {func(*applicant, *Record) {}, execPatience - 1, testbed.Spared},
			"an exec that hangs": {func(*applicant, *Record) {}, execPatience, syscall.SIGTERM},
			"after the exec":     {func(_ *applicant, r *Record) { r.Terms.Exec.Launcher = "/gulm_tool" }, 0, syscall.SIGTERM},
			"after the exit":     {func(a *applicant, _ *Record) { a.Fate() }, 0, syscall.SIGTERM},
		} {
			a := d.withJob(0)
			r, holder := d.recordOf(a), d.heir(a)
			d.must(d.programs.update(r, func() { r.Terms.Until = 1; c.before(a, r) }))
			d.guardMaxTime(r, 1+c.late)
			d.wantFate(name+": a holder", holder, c.want)
		}
	})
}

func TestMaxTime_GraceBeginsNoEarlierThanItsEnd(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for after, want := range map[time.Duration]syscall.Signal{endGrace - 1: testbed.Spared, endGrace: syscall.SIGKILL} {
			a := d.withJob(0)
			r, until := d.recordOf(a), host.SinceBoot()+time.Hour
			d.condemn(r, lockInDoubt)
			d.must(d.programs.update(r, func() { r.Terms.Until = until }))
			d.guardMaxTime(r, until+after)
			d.wantFate("after "+after.String()+", the job", a.Sleeper, want)
		}
	})
}

func TestMaxTime_KillsAfterTheGrace(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for after, want := range map[time.Duration]syscall.Signal{endGrace - 1: testbed.Spared, endGrace: syscall.SIGKILL} {
			a := d.withJob(0)
			r := d.programs.Find(a.loginID)
			d.must(d.programs.update(r, func() { r.Terms.Until = 1 }))
			d.condemn(r, maxTimeOver) // as if it had ignored SIGTERM
			d.guardMaxTime(r, d.programs.endingOf(r).At+after)
			d.wantFate(after.String(), a.Sleeper, want)
		}
		late := d.withJob(0)
		r := d.programs.Find(late.loginID)
		d.must(d.programs.update(r, func() { r.Terms.Until = 1 }))
		d.guardMaxTime(r, host.SinceBoot())
		d.wantFate("a job that is long overdue", late.Sleeper, syscall.SIGTERM)
	})
}

func TestMaxTime_SparesAnApplicationThatGoesOn(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		child, r := d.heir(a), d.programs.Find(a.loginID)
		d.must(d.programs.update(r, func() { r.Terms.Until = 1 }))
		d.guardMaxTime(r, host.SinceBoot()+time.Hour)
		d.wantFate("its child", child, testbed.Spared)
		d.wantFate("the application", a.Sleeper, testbed.Spared)
	})
}

func TestMayName(t *testing.T) {
	ctx := peer.NewContext(t.Context(), &peer.Peer{AuthInfo: Caller{Lockspaces: []string{"web"}}})
	for lockspace, want := range map[string]bool{"": true, "web": true, "jobs": false} {
		if got := mayName(ctx, []byte(lockspace)); got != want {
			t.Errorf("%q: %v", lockspace, got)
		}
	}
}

func TestNewJob_KnowsWhatTellsAChildFromADaemon(t *testing.T) {
	r := newRecord()
	r.LoginID = "ab"
	j, err := newJob(r, &gulmv1.AddJobRequest{Streams: []string{"12:34"}})
	if err != nil || len(j.Streams) != 1 || j.Streams[0] != "12:34" || j.Descriptor != r.descriptor() {
		t.Errorf("%+v, %v", j, err)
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
