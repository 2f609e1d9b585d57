package programs

import (
	"os"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
)

// The caller of a coprocess runs on after its release, and would otherwise keep the lock until it exits.
func TestLogoutNote_ReleasesTheCallerOfACoprocess(t *testing.T) {
	for note, keeps := range map[string]bool{"": true, "logged": true, logoutNote: false} {
		withManualPasses(t, func(d *direct) {
			a := d.loggedIn(client.ReleaseLocks, 0)
			r := d.programs.Find(a.loginID)
			j := jobtree.New(a.ID.InJob(), r.UID)
			j.OfParent = true
			d.must(errorOf(d.programs.jobs.Add(j, []string{r.LoginID}, 0, "test")))
			d.must(os.WriteFile(d.fileOf(a, FamilyDir), []byte(note), 0o600))
			d.programs.Inspect()
			if got := d.programs.jobs.HasParent(r.LoginID); got != keeps {
				d.t.Errorf("after the note %q the caller keeps the lock: %v", note, got)
			}
		})
	}
}

func TestLogoutNote_IsEmptyWithoutAFile(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		d.must(os.RemoveAll(d.fileOf(a, FamilyDir)))
		if note := d.programs.noteOf(d.programs.Find(a.loginID)); note != "" {
			d.t.Errorf("the note is %q", note)
		}
	})
}
