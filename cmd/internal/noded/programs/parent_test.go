package programs

import (
	"encoding/hex"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/testbed"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// coprocess logs in a process that holds its lock for its parent.
func (d *direct) coprocess(s *testbed.Sleeper, lease time.Duration) *applicant {
	d.t.Helper()
	a := d.applicantOf(s)
	d.must(d.tryLogin(a, &gulmv1.Program{OnEnd: gulmv1.ProgramEnd(client.ReleaseLocks)}))
	d.must(errorOf(d.ask(a, &gulmv1.AddJobRequest{Parent: true, LeaseMs: lease.Milliseconds()})))
	return a
}

// isKept reports whether a process of a job keeps the locks of an applicant.
func (d *direct) isKept(a *applicant) bool {
	_, done := d.programs.jobs.Keepers(hex.EncodeToString(a.loginID))
	return !done
}

func TestParent_IsReleasedByItsNoteBeforeAKill(t *testing.T) {
	for name, end := range map[string]func(*direct){
		"its lease": func(d *direct) { d.guard(killAt, false) }, "an order": func(d *direct) { d.programs.KillAllJobs() },
	} {
		for note, want := range map[string][]syscall.Signal{"": {kill}, names.LogoutNote: nil} {
			withManualPasses(t, func(d *direct) {
				parent, child := d.withChild()
				d.writeNote(d.coprocess(child, shortLease), note)
				end(d)
				d.wantSent(fmt.Sprintf("%s after the note %q: the parent", name, note), parent, want...)
				d.wantSent(fmt.Sprintf("%s after the note %q: the coprocess", name, note), child, want...)
			})
		}
	}
}

func TestParent_IsReleasedOnlyByTheLogoutOfItsCoprocess(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		_, child := d.withChild()
		a, other := d.coprocess(child, 0), d.coprocess(child, 0)
		for _, from := range []*applicant{d.newApplicant(), a} {
			_, err := d.programs.Logout(from.ctx, &gulmv1.LogoutRequest{LoginId: a.loginID, Session: 1})
			if keeps := d.isKept(a); keeps == (from == a) || !d.isKept(other) {
				d.t.Errorf("own logout: %v; the parent keeps the lock: %v, and its other one: %v (%v)", from == a, keeps, d.isKept(other), err)
			}
		}
	})
}

// The parent may have died of it, and left children at work.
func TestParent_IsNotReleasedAfterSIGTERM(t *testing.T) {
	for name, warn := range map[string]func(*direct, *applicant){
		"for its lease": func(d *direct, _ *applicant) { d.guard(time.Minute-2*time.Second, false) },
		"by the guard": func(d *direct, a *applicant) {
			d.must(proc.SetMark(d.dir, d.recordOf(a).LoginID, joblife.Unsupervised))
		},
	} {
		withManualPasses(t, func(d *direct) {
			d.kernel.isDeaf = true
			_, child := d.withChild()
			a := d.coprocess(child, time.Minute)
			warn(d, a)
			err := d.programs.Release(a.ctx, d.recordOf(a), false, "")
			_, _ = d.programs.Logout(a.ctx, &gulmv1.LogoutRequest{LoginId: a.loginID, Session: 1}) // no watcher completes it
			if !errors.Is(err, errTooLate) || !d.isKept(a) || !d.recordOf(a).AfterJobs {
				d.t.Errorf("%s: %v; the lock is kept: %v; the logout waits: %v", name, err, d.isKept(a), d.recordOf(a).AfterJobs)
			}
		})
	}
}
