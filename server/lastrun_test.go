//go:build e2e

package server_test

import (
	"strings"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state"
)

func TestLastRun_SurvivesAFailoverAndIsFoundByName(t *testing.T) {
	bubble(t, patientCluster, func(t *testing.T, w *world) {
		daemon, pid := w.login("n1", w.Master()), uint32(0)
		run := func(name string, finished *gulmv1.FinishedRun) {
			pid++
			job := w.requestJob(daemon, pid, gulmv1.JobWait_JOB_WAIT_LIMITED, "cron", name)
			if _, err := w.core(w.Master()).Logout(t.Context(), &gulmv1.LogoutRequest{Session: job.session, LoginId: job.loginID, Finished: finished}); err != nil {
				t.Fatal(err)
			}
		}
		failed := &gulmv1.FinishedRun{Outcome: gulmv1.JobOutcome_JOB_OUTCOME_FAILED, Detail: "exit 3", Scheduled: true}
		run("backup", &gulmv1.FinishedRun{Outcome: gulmv1.JobOutcome_JOB_OUTCOME_FAILED, Timed: true}) // a trial by hand
		run("backup", failed)
		run("backup", &gulmv1.FinishedRun{Outcome: gulmv1.JobOutcome_JOB_OUTCOME_SUCCEEDED, Scheduled: true})
		run("backup", &gulmv1.FinishedRun{Scheduled: true})
		run("backup", failed)
		run("backup", nil)
		run("plain", &gulmv1.FinishedRun{Outcome: gulmv1.JobOutcome_JOB_OUTCOME_FAILED})
		w.KillServer(w.Master())

		master := w.AwaitMaster(time.Minute)
		w.view(master, func(s *state.State) {
			if got := s.LastRuns(); len(got) != 1 || got[0].Detail != "exit 3" || got[0].Failures != 1 || got[0].LastSuccess == 0 {
				t.Errorf("last runs: %+v", got)
			}
		})
		if got := w.status(master).GetFailedJobs(); len(got) != 1 || got[0] != `"backup" on n1` {
			t.Errorf("failed jobs: %q", got)
		}
		if _, page := w.get(master, "/console/state?q=back"); !strings.Contains(page, `"hits":[{`) || !strings.Contains(page, "failed (exit 3)") {
			t.Errorf("console: %s", page)
		}
		_, open := w.get(master, "/metrics")
		if _, named := w.get(master, "/metrics/jobs"); !strings.Contains(named, `lock="backup"`) || strings.Contains(open, `"backup"`) {
			t.Errorf("want the lock only in /metrics/jobs, which has: %s", named)
		}
	})
}

func TestLastRun_AServiceNeedsNoAnnouncement(t *testing.T) {
	bubble(t, patientCluster, func(t *testing.T, w *world) {
		daemon := w.login("n1", w.Master())
		for pid := range uint32(3) {
			job := w.requestJob(daemon, pid+1, gulmv1.JobWait_JOB_WAIT_UNLIMITED, "services", "worker")
			finished := &gulmv1.FinishedRun{Outcome: gulmv1.JobOutcome_JOB_OUTCOME_FAILED, Detail: "exit 1"}
			if _, err := w.core(w.Master()).Logout(t.Context(), &gulmv1.LogoutRequest{Session: job.session, LoginId: job.loginID, Finished: finished}); err != nil {
				t.Fatal(err)
			}
		}
		w.view(w.Master(), func(s *state.State) {
			if got := s.LastRuns(); len(got) != 1 || got[0].FailedStarts != 3 {
				t.Errorf("last runs: %+v", got)
			}
		})
	})
}
