package programs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

// The files of release 0.6.0. Each has room for more fields.
const (
	oldRecord = `{"login_id":%q,"session":9,"pid":%d,"uid":%d,"started":%d,"name":"gulm_tool","on_end":%d,"job":1,"daemon":7,"lease":{},` +
		`"terms":{"lockspace":"am9icw==","lock":"YQ==","until":%d,"exec":{"job":%q,"lease":%s}}%s}`
	oldJob = `{"id":%q,"owner":%s,"uid":%d,"root":%s,"session":4242,"streams":["12:34"],"descriptor":"/families/%s","logins":[%[5]q]%s}`
)

// writeOld stores a session whose program is owner, and its job. Both are named after login.
func (d *direct) writeOld(login string, owner, root *testbed.Sleeper, isLeased bool, until time.Duration, inRecord, inJob string) {
	lease, id := "{}", "job"+login
	if isLeased {
		lease, inJob = fmt.Sprintf(`{"term":%d,"kill":%d}`, termAt, killAt), fmt.Sprintf(`%s,"deadline":%d`, inJob, killAt)
	}
	process := func(s *testbed.Sleeper) string { return fmt.Sprintf(`{"pid":%d,"started":%d}`, s.ID.PID, s.ID.Started) }
	for path, text := range map[string]string{
		RecordDir + "/" + login:       fmt.Sprintf(oldRecord, login, owner.ID.PID, owner.ID.UID, owner.ID.Started, client.ReleaseLocks, until, id, lease, inRecord),
		jobs.Dir + "/" + id:           fmt.Sprintf(oldJob, id, process(owner), owner.ID.UID, process(root), login, inJob),
		names.FamilyDir + "/" + login: "",
	} {
		d.must(os.WriteFile(filepath.Join(d.dir, path), []byte(text), 0o600))
	}
}

// The cgroups are ordinary directories.
func TestUpgrade_JobsKeepTheirLocksAndDeadlines(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		d.kernel.isDeaf = true
		start := func() *testbed.Sleeper { return testbed.StartSleeper(d.t) }
		leased, timed, warned, script, worker, released := start(), start(), start(), start(), start(), start()
		cgroupOf := func(s *testbed.Sleeper) (dir, fields string) {
			dir = filepath.Join(d.dir, fmt.Sprintf("gulm-job-of-%d-%d", s.ID.PID, s.ID.Started))
			d.must(os.Mkdir(dir, 0o700))
			return dir, fmt.Sprintf(`,"of_parent":true,"parent_mark":"caller-1-a","cgroup":%q`, dir)
		}
		shared, ofScript := cgroupOf(script)
		for name, text := range map[string]string{"cgroup.events": "populated 1", "cgroup.procs": fmt.Sprintln(script.ID.PID, worker.ID.PID)} {
			d.must(os.WriteFile(filepath.Join(shared, name), []byte(text), 0o600))
		}
		unused, ofReleased := cgroupOf(released)
		now := d.kernel.Uptime()
		d.writeOld("01", leased, leased, true, now+time.Hour, "", "")
		d.writeOld("02", timed, timed, true, now+time.Minute, "", "")
		d.writeOld("03", warned, warned, true, 0, fmt.Sprintf(`,"ending":{"reason":%d,"at":%d,"program":true}`, joblife.LeaseExpiring, now), `,"condemned":true`)
		d.writeOld("04", start(), script, false, 0, "", ofScript)
		d.writeOld("05", start(), script, true, 0, "", ofScript)
		d.writeOld("06", start(), released, true, 0, `,"logged_out":true`, ofReleased+`,"released":true`)
		wantKept := func(logins ...string) {
			d.t.Helper()
			for _, login := range []string{"01", "02", "03", "04", "05", "06"} {
				if _, done := d.programs.jobs.Keepers(login); done == slices.Contains(logins, login) {
					d.t.Errorf("session %s may end: %v", login, done)
				}
			}
		}

		d.open(d.kernel)
		time.Sleep(timing.EndGrace - time.Second)
		wantKept("01", "02", "03", "04", "05")
		if _, err := os.Stat(unused); !errors.Is(err, os.ErrNotExist) {
			d.t.Errorf("the cgroup of the released script: %v", err)
		}
		d.restart() // with the converted files
		d.passAfter(time.Second)
		d.wantSent("the job in its grace period", warned, kill)
		d.awaitExit(warned)
		d.programs.jobs.Release("04", false)
		wantKept("01", "02", "05")

		d.passAfter(time.Minute - timing.EndGrace - 2)
		d.guard(termAt-1, false)
		for _, s := range []*testbed.Sleeper{leased, timed, script, worker} {
			d.wantSent("before its deadlines, a process", s)
		}
		d.passAfter(1)
		d.wantSent("after its maximum run time, the job", timed, term, cont)
		d.guard(termAt, false)
		d.guard(killAt, false)
		for _, s := range []*testbed.Sleeper{leased, timed, script, worker} {
			d.wantSent("after its lease, a process", s, term, cont, kill)
		}
		d.wantSent("the released script", released)
	})
}
