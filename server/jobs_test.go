//go:build e2e

package server_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/console"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// patientCluster lets sessions without heartbeats outlast a failover.
var patientCluster = gulmtest.ClusterOptions{AllowedMisses: 20}

// requestJob logs a program of a node daemon on n1 in, which requests a lock.
func (w *world) requestJob(daemon *raw, pid uint32, wait gulmv1.JobWait, lockspace, name string) *raw {
	r := w.login("n1", w.Master(), func(req *gulmv1.LoginRequest) {
		req.LoginId, req.Job = fmt.Appendf(nil, "%16d", pid), wait
		req.Program = &gulmv1.Program{Daemon: daemon.session, DaemonLoginId: daemon.loginID, Pid: pid}
	})
	r.attach(0)
	space := r.do(&gulmv1.Request{Op: gulmv1.Op_OP_JOIN, Name: []byte(lockspace)})[0].GetNumber()
	r.do(&gulmv1.Request{Op: gulmv1.Op_OP_LOCK, Lock: 1, Lockspace: space, Name: []byte(name), Mode: gulmv1.Mode_MODE_EX})
	return r
}

func (w *world) reportKill(daemon *raw, id uint64, name string) error {
	_, err := w.core(w.Master()).ReportKill(w.t.Context(), &gulmv1.ReportKillRequest{
		Session: daemon.session, LoginId: daemon.loginID, Id: id, Lockspace: []byte("jobs"), Lock: []byte(name), Process: "tar[7]",
		Reason: gulmv1.KillReason_KILL_REASON_LEASE, AgeMs: 35_200,
	})
	return gulmerr.FromStatus(err)
}

func (w *world) wantJobEvents(want ...string) {
	w.t.Helper()
	var got []string
	w.view(w.Master(), func(s *state.State) {
		for _, e := range s.Events() {
			if strings.HasPrefix(e.Kind.String(), "job_") {
				got = append(got, e.Describe())
			}
		}
	})
	if !slices.Equal(got, want) {
		w.t.Errorf("events %q, want %q", got, want)
	}
}

func (w *world) jobMetrics(server string) map[string]float64 {
	all := w.scrape(server)
	maps.DeleteFunc(all, func(name string, v float64) bool { return !strings.HasPrefix(name, "gulm_job") || v == 0 })
	return all
}

func TestReportKill_CountsOnceAcrossFailoverAndSessions(t *testing.T) {
	bubble(t, patientCluster, func(t *testing.T, w *world) {
		first := w.Master()
		daemon := w.login("n1", first)
		if err := w.reportKill(&raw{session: daemon.session}, 1, "forged"); !errors.Is(err, gulmerr.ErrPermission) {
			t.Errorf("without the login ID: %v", err)
		}
		if err := w.reportKill(daemon, 1, "NODE\n\x1b"); err != nil {
			t.Fatal(err)
		}
		w.KillServer(first)
		next := w.login("n1", w.AwaitMaster(time.Minute), func(req *gulmv1.LoginRequest) { req.LoginId[0]++ })
		if err := errors.Join(w.reportKill(next, 1, "again"), w.reportKill(next, 2, strings.Repeat("xx\xff", 999))); err != nil {
			t.Fatal(err)
		}
		const rest = ` in lockspace jobs killed on node n1: its lease was expiring; process tar[7]; reported 35s later`
		w.wantJobEvents(`job "NODE\n\x1b"`+rest, `job "`+strings.Repeat("xx\uFFFD", 51)+`"`+rest)
		if got := w.jobMetrics(w.Master()); got[`gulm_jobs_killed_total{reason="lease"}`] != 2 {
			t.Error(got)
		}
		w.StartServer(first)
		w.agree()
		if got := w.jobMetrics(first); got[`gulm_job_killed_timestamp_seconds{node="n1",reason="lease"}`] == 0 {
			t.Errorf("after a restart: %v", got)
		}
	})
}

func TestJobs_OnlyRunningOnesCountAndKeepTheirAge(t *testing.T) {
	const limited, unlimited = gulmv1.JobWait_JOB_WAIT_LIMITED, gulmv1.JobWait_JOB_WAIT_UNLIMITED
	bubble(t, patientCluster, func(t *testing.T, w *world) {
		daemon := w.login("n1", w.Master())
		finished := w.requestJob(daemon, 1, limited, "cron", "finished")
		earlier := w.requestJob(daemon, 2, limited, "cron", "hung")
		w.requestJob(daemon, 3, limited, "cron", "hung")
		w.requestJob(daemon, 4, unlimited, "services", "worker")
		w.requestJob(daemon, 5, unlimited, "services", "worker")
		w.requestJob(daemon, 6, 0, "fs", "inode 1")
		time.Sleep(5 * time.Second)
		granted := float64(time.Now().Unix())
		earlier.do(&gulmv1.Request{Op: gulmv1.Op_OP_UNLOCK, Lock: 1})

		check := func() {
			t.Helper()
			master := w.AwaitMaster(time.Minute)
			daemon.conn = w.conn("n1", master)
			daemon.attach(0)
			if err := daemon.stream.Send(&gulmv1.SessionRequest{Beat: 1, Keepers: []*gulmv1.Keepers{{Session: finished.session, HoldUntilMs: 1}}}); err != nil {
				t.Fatal(err)
			}
			got := w.jobMetrics(master)
			if late := got[`gulm_job_oldest_timestamp_seconds{lockspace="cron",wait="limited"}`] - granted; late < 0 || late > 1.5 {
				t.Errorf("granted at %v: %v", granted, got)
			}
			if len(got) != 4 || got[`gulm_jobs_running{lockspace="services",wait="unlimited"}`] != 1 {
				t.Error(got)
			}
			for _, standby := range w.others(master) {
				if w.Server(standby) == nil {
					continue
				}
				_, page := w.get(standby, "/console/state")
				if !strings.Contains(page, `"hung"`) || !strings.Contains(page, `"process":"raw[1]","doing":"has finished"`) || !strings.Contains(page, `"running":2,`) {
					t.Errorf("console of %s: %s", standby, page)
				}
			}
		}
		check()
		w.KillServer(w.Master())
		check()
	})
}

func TestJobs_OfAFailedNodeLeaveAnEvent(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		daemon := w.login("n1", w.Master())
		w.requestJob(daemon, 1, gulmv1.JobWait_JOB_WAIT_LIMITED, "cron", "backup")
		w.requestJob(daemon, 2, gulmv1.JobWait_JOB_WAIT_LIMITED, "cron", "backup")
		w.awaitState("n1", member.Fenced, time.Minute)
		w.wantJobEvents(`node n1 failed while it ran job "backup" in lockspace cron; the lock moves after the fence or the lease: the job may not have finished; process raw[1]`)
		if got := w.jobMetrics(w.Master()); len(got) != 1 || got[`gulm_job_killed_timestamp_seconds{node="n1",reason="node_failed"}`] == 0 {
			t.Error(got)
		}
	})
}

func TestJobs_ConsoleShowsAFurtherSlotUnderTheName(t *testing.T) {
	bubble(t, patientCluster, func(t *testing.T, w *world) {
		w.requestJob(w.login("n1", w.Master()), 1, 0, "jobs", names.Slots("backup", 2)[1])
		for name, want := range map[string]bool{"backup": true, "none": false} {
			if _, text := w.get(w.Master(), fmt.Sprintf("/console/state?panel=lock/%x/%x", "jobs", name)); strings.Contains(text, `"end":"gulm_tool`) != want {
				t.Errorf("%q: %s", name, text)
			}
		}
	})
}

// A watcher of 0.5.0 on a dead machine is granted the lock of an announcement when that leader ends.
func TestJobs_SlotsAreNamedAndWatchersAreNone(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(_ *testing.T, w *world) {
		daemon := w.login("n1", w.Master())
		w.requestJob(daemon, 1, 0, "jobs", "boss\x00gulm announcement of session 7")
		w.requestJob(daemon, 2, 0, "jobs", names.Slots("backup", 2)[1])
		w.awaitState("n1", member.Fenced, time.Minute)
		w.wantJobEvents(`node n1 failed while it ran job "backup" (slot 2) in lockspace jobs; the lock moves after the fence or the lease: the job may not have finished; process raw[2]`)
	})
}

// Beside the advice to acknowledge a fence, nothing may suggest that the machine is idle.
func TestJobs_MayRunUntilTheFence(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.Power.Set("n1", fencetest.Behaviour{Fail: -1})
		w.requestJob(w.login("n1", w.Master()), 1, 0, "jobs", "backup")
		want := func(running, ended int) {
			t.Helper()
			time.Sleep(time.Minute)
			var page struct{ Jobs console.Jobs }
			_, text := w.get(w.Master(), "/console/state")
			if err := json.Unmarshal([]byte(text), &page); err != nil {
				t.Fatal(err)
			}
			if j := page.Jobs; j.MayRun != running || len(j.Locks) != running || (j.Unknown == "n1") != (running == 1) || len(j.Killed) != ended {
				t.Errorf("console: %+v", j)
			}
			if nodes, series := w.status(w.Master()).GetKilledJobNodes(), w.jobMetrics(w.Master()); len(nodes) != ended || len(series) != ended {
				t.Errorf("killed jobs on %v; metrics %v", nodes, series)
			}
		}
		want(1, 0)
		if p := w.headline(); !strings.Contains(p.Effect, "may still be running") {
			t.Errorf("%+v", p)
		}
		w.Power.Set("n1", fencetest.Behaviour{})
		w.awaitState("n1", member.Fenced, 5*time.Minute)
		want(0, 1)
	})
}
