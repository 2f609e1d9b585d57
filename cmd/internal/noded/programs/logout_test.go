package programs

import (
	"os"
	"testing"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// logOut returns at once, since no watcher completes it.
func (d *direct) logOut(a *applicant) {
	_, _ = d.programs.Logout(a.ctx, &gulmv1.LogoutRequest{LoginId: a.loginID, Session: 1, AfterJobs: true})
}

func (d *direct) writeNote(a *applicant, note string) {
	d.must(os.WriteFile(d.fileOf(a, names.FamilyDir), []byte(note), 0o600))
}

// The caller of a coprocess runs on after its release, and would otherwise keep the lock until it exits.
func TestLogoutNote_ReleasesTheCallerOfACoprocess(t *testing.T) {
	for note, keeps := range map[string]bool{"": true, "logged": true, names.LogoutNote: false} {
		withManualPasses(t, func(d *direct) {
			_, child := d.withChild()
			a := d.coprocess(child, 0)
			d.writeNote(a, note)
			if d.programs.Inspect(); d.isKept(a) != keeps {
				d.t.Errorf("after the note %q the caller keeps the lock: %v", note, !keeps)
			}
		})
	}
}

func TestLogoutNote_IsEmptyWithoutAFile(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		d.must(os.RemoveAll(d.fileOf(a, names.FamilyDir)))
		if note := d.programs.noteOf(d.programs.Find(a.loginID)); note != "" {
			d.t.Errorf("the note is %q", note)
		}
	})
}
