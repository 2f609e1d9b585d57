//go:build e2e

package programs

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/noded/jobs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestHistory_ALateOrderSparesTheNextRunOfASession(t *testing.T) {
	var log bytes.Buffer
	p, err := Open(t.TempDir(), nil, realKernel{}, jobs.CgroupsOff, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	p.Close() // the test gives the orders itself
	r := newRecord()
	r.LoginID, r.Session, r.Job = "id", 7, gulmv1.JobWait_JOB_WAIT_LIMITED
	p.byID[r.LoginID] = r
	order := func(token uint64) {
		p.giveOrder(r, token, endOrder{Order: joblife.Order{Reason: joblife.ByOperator}})
		p.FinishKills(KillTimeout)
	}

	releases := func() bool {
		reply, err := p.releaseJob(r)
		return err == nil && reply.GetReusable()
	}

	p.noteResult(r, &gulmv1.Run{Lock: []byte("first"), Token: 10})
	if !releases() {
		t.Fatal("a run without an order cannot finish")
	}
	p.noteResult(r, &gulmv1.Run{Lock: []byte("second"), Token: 11})
	if order(10); len(p.Ending()) != 0 {
		t.Fatal("the order for the first run ends the second")
	}
	if order(11); len(p.Ending()) != 1 || releases() {
		t.Fatal("the second run escapes its order")
	}
	p.closeHistory(r)
	p.closeHistory(r)
	for _, lock := range []string{"resource=first token=10", "resource=second token=11"} {
		if strings.Count(log.String(), lock) != 1 {
			t.Errorf("want one line with %s:\n%s", lock, &log)
		}
	}
}

// A coprocess unlocks after ReleaseJob, and Ctrl-Z can come in between.
func TestEndJob_ContinuesACoprocessThatOwesItsUnlock(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		p, r := d.programs, d.recordOf(a)
		p.noteResult(r, &gulmv1.Run{Lock: []byte("first"), Token: 10})
		d.must(errorOf(p.releaseJob(r)))
		p.obeyOperator(r, &gulmv1.EndOrder{Token: 10})
		d.wantSent("after its release, the coprocess", a.Sleeper, cont)

		p.noteResult(r, &gulmv1.Run{Lock: []byte("second"), Token: 11})
		p.obeyOperator(r, &gulmv1.EndOrder{Token: 10})
		d.wantSent("in its next run, the coprocess", a.Sleeper, cont)
	})
}

func TestHistory_NamesOnlyLocksOfTheSocketsLockspace(t *testing.T) {
	for lockspace, want := range map[string]string{"web": "backup", "jobs": ""} {
		withManualPasses(t, func(d *direct) {
			a, told := d.newApplicant(), &gulmv1.Run{Lockspace: []byte(lockspace), Lock: []byte("backup")}
			login := &gulmv1.LoginRequest{LoginId: a.loginID, Process: "app", Run: told}
			r, err := d.programs.Add(Caller{Process: a.ID, Lockspaces: []string{"web"}}, login, nodeSession)
			d.must(err)
			atLogin := string(r.History.Run.Lock)
			d.programs.noteResult(r, told)
			if atLogout := string(r.History.Run.Lock); atLogin != want || atLogout != want {
				d.t.Errorf("lockspace %s: the lock is %q at the login and %q at the logout, want %q", lockspace, atLogin, atLogout, want)
			}
		})
	}
}
