package programs

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// takeLeases adds claims of leased applications until their user is refused.
func (d *direct) takeLeases(user jobtree.User) (count int) {
	for ; ; count++ {
		done, err := d.programs.admitLeased(user, nodeSession.Expiry)
		if errors.Is(err, gulmerr.ErrLimit) {
			return count
		}
		d.must(err)
		d.programs.addRunning(jobs.Claim{
			Logins: []string{fmt.Sprint(user, count)}, UID: user.UID, ConfinedTo: user.Lockspace, Terms: joblife.Terms{Kill: time.Hour},
		}, jobs.Program)
		done()
	}
}

func (d *direct) wantComplaint(uid int, k proc.Kind, count int) {
	d.t.Helper()
	if got := d.programs.Quota.Complaints(); len(got) != 1 || got[0].Largest.UID != uid || got[0].Kind != k || got[0].Count != count {
		d.t.Errorf("complaints: %+v, want user %d with %d %v", got, uid, count, k)
	}
}

func TestLeases_OfOneUserLockNobodyOut(t *testing.T) {
	for _, first := range []int{1000, 0} {
		withManualPasses(t, func(d *direct) {
			want := func(user jobtree.User, count int) {
				if got := d.takeLeases(user); got != count {
					d.t.Errorf("after user %d: %+v gets %d leases, want %d", first, user, got, count)
				}
			}
			want(jobtree.User{UID: first}, maxLeased)
			want(jobtree.User{Lockspace: "container"}, 10)
			for uid, count := range []int{10, 10, 10, 10, 0} {
				want(jobtree.User{UID: 1 + uid}, count)
			}
			want(jobtree.User{}, min(first, 50))
			d.wantComplaint(first, proc.Leases, maxLeased)
		})
	}
}

func TestLease_DoesNotBeginWhileTheSilenceIsUnknown(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		d.withJob(time.Minute)
		d.kernel.session = 0
		if _, err := d.addJob(d.loggedIn(client.ReleaseLocks, 0), time.Minute); !errors.Is(err, gulmerr.ErrUnavailable) {
			d.t.Errorf("got %v", err)
		}
	})
}

func TestJobs_AreLimitedPerUser(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		d.programs.jobLimit = 3
		a, b := d.withJob(0), d.withJob(0)
		id := d.expectCommand(a, 0)
		if _, err := d.addJob(b, 0); !errors.Is(err, gulmerr.ErrLimit) {
			d.t.Errorf("beyond the limit: %v", err)
		}
		d.wantComplaint(a.ID.UID, proc.Jobs, 3)
		d.must(errorOf(d.local.DropJob(a.ctx, &gulmv1.DropJobRequest{Job: id})))
		d.expectCommand(b, 0)

		d.withJob(0) // the first one of its session
		confined := d.loggedIn(client.ReleaseLocks, 0)
		r := d.recordOf(confined)
		d.must(d.programs.update(r, func() { r.Lockspaces = []string{"container"} }))
		for range 3 {
			d.expectCommand(confined, 0)
		}
		if _, err := d.addJob(confined, 0); !errors.Is(err, gulmerr.ErrLimit) {
			d.t.Errorf("beyond the limit on another socket: %v", err)
		}
	})
}

func TestEnclosing_EndsWithItsCall(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.withJob(0)
		ctx, cancel := context.WithCancel(a.ctx)
		req := &gulmv1.EnclosingRequest{LoginId: a.loginID}
		d.must(errorOf(d.local.Enclosing(ctx, req)))
		cancel()
		if _, err := d.local.Enclosing(ctx, req); !errors.Is(err, context.Canceled) {
			d.t.Errorf("got %v", err)
		}
	})
}

func TestLease_LimitsJobsAndApplications(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		d.programs.leasedLimit = 2
		leased := &gulmv1.Program{LeaseMs: time.Minute.Milliseconds()}
		program, job := d.leasedHolder(time.Minute), d.loggedIn(client.ReleaseLocks, 0)
		id, err := d.addJob(job, time.Minute)
		d.must(err)

		waiting := d.loggedIn(client.ReleaseLocks, 0)
		for _, err := range []error{errorOf(d.addJob(waiting, time.Minute)), d.tryLogin(d.newApplicant(), leased), errorOf(d.addJob(program, 0))} {
			if !errors.Is(err, gulmerr.ErrLimit) || !strings.Contains(err.Error(), "2 jobs and applications with a lease") {
				d.t.Errorf("beyond the limit: %v", err)
			}
		}
		d.must(d.tryLogin(program, leased)) // a repetition
		d.withJob(0)
		d.must(errorOf(d.local.DropJob(job.ctx, &gulmv1.DropJobRequest{Job: id})))
		d.must(errorOf(d.addJob(waiting, time.Minute)))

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
