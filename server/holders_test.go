//go:build e2e

package server_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
)

// loginJob logs a program of a node daemon on n1 in, and joins the lockspace "jobs".
func (w *world) loginJob(daemon *raw, pid uint32) (r *raw, space uint32) {
	r = w.login("n1", w.Master(), func(req *gulmv1.LoginRequest) {
		req.LoginId, req.Job = fmt.Appendf(nil, "%16d", pid), gulmv1.JobWait_JOB_WAIT_LIMITED
		req.Program = &gulmv1.Program{Daemon: daemon.session, DaemonLoginId: daemon.loginID, Pid: pid}
	})
	r.attach(0)
	return r, r.do(&gulmv1.Request{Op: gulmv1.Op_OP_JOIN, Name: []byte("jobs")})[0].GetNumber()
}

// ask makes a request for an exclusive lock.
func (r *raw) ask(op gulmv1.Op, space uint32, name string) *gulmv1.Reply {
	r.t.Helper()
	return r.do(&gulmv1.Request{Op: op, Lock: 1, Lockspace: space, Name: []byte(name), Mode: gulmv1.Mode_MODE_EX})[0]
}

func (w *world) logOutJob(r *raw) {
	w.t.Helper()
	if _, err := gulmv1.NewCoreServiceClient(r.conn).Logout(w.t.Context(), &gulmv1.LogoutRequest{Session: r.session, LoginId: r.loginID}); err != nil {
		w.t.Fatal(err)
	}
}

// repeatBeat sends a heartbeat once a second.
func (r *raw) repeatBeat(seconds int, beat *gulmv1.SessionRequest) {
	r.t.Helper()
	for range seconds {
		beat.Beat++
		if err := r.stream.Send(beat); err != nil {
			r.t.Fatal(err)
		}
		time.Sleep(time.Second)
	}
}

func TestLeftover_IsAProblemOnlyIfItLastsAndIsWanted(t *testing.T) {
	const kept = `process raw[1] of node n1 has finished, but lock "job" in lockspace jobs is kept by gpg\xff[9] and 1 more`
	for name, c := range map[string]struct {
		asks, logsOut bool
		locks, want   string
	}{
		"nobody asks":      {logsOut: true},
		"skipped":          {asks: true, logsOut: true, want: kept + "; another run was skipped"},
		"waits":            {asks: true, locks: "job", want: kept + "; another run waits"},
		"was interrupted":  {asks: true, locks: "job", logsOut: true},
		"had another slot": {asks: true, locks: "other", logsOut: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, patientCluster, func(t *testing.T, w *world) {
				daemon := w.login("n1", w.Master())
				daemon.attach(0)
				holder, space := w.loginJob(daemon, 1)
				token := holder.ask(gulmv1.Op_OP_LOCK, space, "job").GetToken()
				next, _ := w.loginJob(daemon, 2)
				if c.asks {
					next.ask(gulmv1.Op_OP_QUERY, space, "job")
				}
				if c.locks != "" {
					next.ask(gulmv1.Op_OP_LOCK, space, c.locks)
				}
				if c.logsOut {
					w.logOutJob(next)
				}
				check := func(when, want string) {
					t.Helper()
					var got *gulmv1.Wait
					waits := w.status(w.Master()).GetWaits()
					if i := slices.IndexFunc(waits, func(x *gulmv1.Wait) bool { return x.GetKind() == string(diagnosis.KindHolderLeftover) }); i >= 0 {
						got = waits[i]
					}
					if got.GetText() != want || got != nil && (got.GetJob() != "job" || got.GetLockspace() != "jobs" || got.GetToken() != token) {
						t.Errorf("%s: %v, want %q", when, got, want)
					}
				}

				beat := &gulmv1.SessionRequest{}
				daemon.repeatBeat(12, beat)
				check("while the command runs", "")
				beat.Keepers = []*gulmv1.Keepers{{Session: holder.session, Count: 2, Processes: []*gulmv1.Keeper{{Pid: 9, Name: []byte("gpg\xff")}}}}
				daemon.repeatBeat(9, beat)
				check("at first", "")
				daemon.repeatBeat(2, beat)
				check("later", c.want)
				beat.Keepers = []*gulmv1.Keepers{{Session: holder.session, HoldUntilMs: 1}}
				daemon.repeatBeat(1, beat)
				check("in the minimum hold", "")
			})
		})
	}
}

func TestEndJob_PassesNowOnAndTellsOfItsOwnKill(t *testing.T) {
	const timeout = gulmv1.KillReason_KILL_REASON_STOP_TIMEOUT
	for name, c := range map[string]struct {
		process       string
		reason        gulmv1.KillReason
		early, killed bool
	}{
		"killed":              {process: "raw[1]", reason: timeout, killed: true},
		"another job":         {process: "draw[1]", reason: timeout},
		"an earlier such PID": {process: "raw[1]", reason: timeout, early: true},
		"another reason":      {process: "raw[1]", reason: gulmv1.KillReason_KILL_REASON_MAX_TIME},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, patientCluster, func(t *testing.T, w *world) {
				daemon := w.login("n1", w.Master())
				daemon.attach(0)
				job, space := w.loginJob(daemon, 1)
				req := &gulmv1.EndJobRequest{Lockspace: []byte("jobs"), Name: []byte("job"), Operator: "alice", Session: job.session}
				req.Token = job.ask(gulmv1.Op_OP_LOCK, space, "job").GetToken()
				report := func() {
					kill := &gulmv1.ReportKillRequest{Session: daemon.session, LoginId: daemon.loginID, Process: c.process, Reason: c.reason, AgeMs: 2000}
					if _, err := w.core(w.Master()).ReportKill(t.Context(), kill); err != nil {
						t.Fatal(err)
					}
				}
				if c.early {
					report()
				}

				beat := &gulmv1.SessionRequest{EndsJobs: true}
				for _, req.Now = range []bool{false, true} {
					daemon.repeatBeat(1, beat)
					if reply, err := w.admin(w.Master()).EndJob(t.Context(), req); err != nil || reply.GetEnding() != req.GetNow() {
						t.Fatal(reply, err)
					}
					var m *gulmv1.SessionReply
					for len(m.GetEndJobs()) == 0 {
						var err error
						if m, err = daemon.stream.Recv(); err != nil {
							t.Fatal(err)
						}
					}
					if order := m.GetEndJobs()[0]; order.GetNow() != req.GetNow() {
						t.Errorf("%v for %v", order, req)
					}
					beat.Ending = []uint64{job.session}
				}
				if !c.early {
					report()
				}
				w.logOutJob(job)

				w.KillServer(w.Master())
				_, err := w.admin(w.AwaitMaster(time.Minute)).EndJob(t.Context(), req)
				if err = gulmerr.FromStatus(err); !errors.Is(err, gulmerr.ErrNotPending) || (gulmerr.Meta(err, gulmerr.MetaKilled) != "") != c.killed {
					t.Errorf("%#v", err)
				}
			})
		})
	}
}
