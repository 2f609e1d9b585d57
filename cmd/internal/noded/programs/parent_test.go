package programs

import (
	"context"
	"os"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// coprocess logs in an applicant that holds its lock for its parent.
func (d *direct) coprocess() (*applicant, *Record) {
	d.t.Helper()
	a := d.loggedIn(client.ReleaseLocks, 0)
	r := d.recordOf(a)
	j := jobtree.New(a.ID.InJob(), r.UID)
	j.OfParent = true
	d.must(errorOf(d.programs.jobs.Add(j, []string{r.LoginID}, 0, "test")))
	return a, r
}

func TestParent_IsReleasedByItsNoteBeforeAKill(t *testing.T) {
	for note, keeps := range map[string]bool{"": true, logoutNote: false} {
		withManualPasses(t, func(d *direct) {
			a, r := d.coprocess()
			d.must(os.WriteFile(d.fileOf(a, FamilyDir), []byte(note), 0o600))
			d.programs.kill([]*Record{r}, func(k *killing) {
				if got := k.jobs.HasParent(r.LoginID); got != keeps {
					d.t.Errorf("after the note %q a kill covers the parent: %v", note, got)
				}
			})
		})
	}
}

func TestParent_IsReleasedOnlyByTheLogoutOfItsCoprocess(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a, r := d.coprocess()
		for _, from := range []*applicant{d.newApplicant(), a} {
			ctx, cancel := context.WithTimeout(from.ctx, time.Second)
			_, err := d.programs.Logout(ctx, &gulmv1.LogoutRequest{LoginId: a.loginID, Session: r.Session}) // no watcher completes it
			cancel()
			if keeps := d.programs.jobs.HasParent(r.LoginID); keeps == (from == a) {
				d.t.Errorf("own logout: %v; the parent keeps the lock: %v (%v)", from == a, keeps, err)
			}
		}
	})
}

func TestParent_MakesItsCoprocessSubjectToTheLease(t *testing.T) {
	lease := newLeaseDeadlines(time.Minute, nodeSession.Expiry)
	for parent, want := range map[bool]ExecTerms{true: {Job: "job", Lease: lease}, false: {}} {
		withManualPasses(t, func(d *direct) {
			r := d.recordOf(d.loggedIn(client.ReleaseLocks, 0))
			d.must(d.programs.setTerms(r, "job", lease, &gulmv1.AddJobRequest{Parent: parent}))
			if got := d.programs.termsOf(r).Exec; got.Job != want.Job || got.Lease != want.Lease {
				d.t.Errorf("for the parent: %v; the terms are %+v, want %+v", parent, got, want)
			}
		})
	}
}
