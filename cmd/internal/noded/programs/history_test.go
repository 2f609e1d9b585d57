//go:build e2e

package programs

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// idleKernel is that of this machine.
type idleKernel struct{ proc.Linux }

func (idleKernel) ShutsDown() bool { return false }

func TestHistory_ALateOrderSparesTheNextRunOfASession(t *testing.T) {
	var log bytes.Buffer
	p, err := Open(t.TempDir(), nil, idleKernel{}, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	p.Close() // the test gives the orders itself
	r := newRecord()
	r.LoginID, r.Session, r.Job = "id", 7, gulmv1.JobWait_JOB_WAIT_LIMITED
	p.byID[r.LoginID] = r
	order := func(token uint64) {
		p.giveOrder(r, token, endOrder{Reason: byOperator})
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
	withFailingKernel(t, func(d *direct, k *failingKernel) {
		p, r := d.programs, d.recordOf(d.loggedIn(client.ReleaseLocks, 0))
		repeatOrder := func() {
			for range 5 {
				p.giveOrder(r, 10, endOrder{Reason: byOperator})
			}
		}
		p.noteResult(r, &gulmv1.Run{Lock: []byte("first"), Token: 10})
		d.must(errorOf(p.releaseJob(r)))
		repeatOrder()
		k.wantSent(d.t, unix.SIGCONT)

		k.sent = nil
		p.noteResult(r, &gulmv1.Run{Lock: []byte("second"), Token: 11})
		repeatOrder()
		k.wantSent(d.t)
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
