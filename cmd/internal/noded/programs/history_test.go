//go:build e2e

package programs

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/noded/jobs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestRelease_ComesBeforeAnOrderOrTooLate(t *testing.T) {
	for isOrdered, want := range map[bool]error{false: nil, true: errTooLate} {
		var log bytes.Buffer
		p, err := Open(t.TempDir(), nil, realKernel{}, jobs.CgroupsOff, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		p.Close() // the test gives the orders itself
		r := newRecord()
		r.LoginID, r.Session, r.Job, r.Grant, r.forgotten = "id", 7, gulmv1.JobWait_JOB_WAIT_LIMITED, Grant{Token: 10}, func() {}
		p.byID[r.LoginID] = r
		p.noteResult(r, &gulmv1.Run{Lock: []byte("first"), Token: 10})
		if isOrdered {
			p.giveOrder(r, 10, endOrder{Order: joblife.Order{Reason: joblife.ByOperator}})
			p.FinishKills(KillTimeout)
		}
		if err := p.Release(t.Context(), r, false, ""); !errors.Is(err, want) || p.hasLoggedOut(r) == isOrdered {
			t.Errorf("with an order: %v; the release: %v", isOrdered, err)
		}
		p.closeHistory(r)
		p.closeHistory(r)
		if strings.Count(log.String(), "resource=first token=10") != 1 {
			t.Errorf("want one line for the run:\n%s", &log)
		}
	}
}

func TestHistory_NamesOnlyLocksOfTheSocketsLockspace(t *testing.T) {
	for lockspace, want := range map[string]string{"web": "backup", "jobs": ""} {
		withManualPasses(t, func(d *direct) {
			a, told := d.newApplicant(), &gulmv1.Run{Lockspace: []byte(lockspace), Lock: []byte("backup")}
			login := &gulmv1.LoginRequest{LoginId: a.loginID, Process: "app", Run: told}
			r, err := d.programs.Add(Caller{Process: a.ID, Lockspaces: []string{"web"}}, login, Request{}, nodeSession)
			d.must(err)
			atLogin := string(r.History.Run.Lock)
			d.programs.noteResult(r, told)
			if atLogout := string(r.History.Run.Lock); atLogin != want || atLogout != want {
				d.t.Errorf("lockspace %s: the lock is %q at the login and %q at the logout, want %q", lockspace, atLogin, atLogout, want)
			}
		})
	}
}
