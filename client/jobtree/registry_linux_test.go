package jobtree

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

// add records a job whose command has not started.
func (r *rig) add(owner Process, deadline time.Duration) *Job {
	r.t.Helper()
	j := New(owner, os.Geteuid())
	_, err := r.Add(j, []string{"s"}, deadline, r.noCgroup)
	must(r.t, err)
	return j
}

func (r *rig) ties(p Process) bool {
	r.t.Helper()
	tied, err := r.Ties("s", p)
	must(r.t, err)
	return tied
}

// crash replaces the registry with one that has only its files, and tends nothing by itself.
func (r *rig) crash() {
	r.open(r.dir)
	r.Close()
}

func TestRuns_FromBeforeTheStartUntilTheLastExit(t *testing.T) {
	r := newFallbackRig(t)
	want := func(when string, runs, leased bool) {
		t.Helper()
		if runs && !r.Runs("s", false) || leased && !r.Runs("s", true) {
			t.Fatalf("%s: nothing runs", when)
		}
		proctest.Eventually(t, func() string {
			if r.Runs("s", false) != runs || r.Runs("s", true) != leased {
				return when + ": a job runs"
			}
			return ""
		})
	}
	plain := r.add(r.self, 0)
	want("before the start", true, false)
	command := startSleep(t, nil)
	must(t, r.Started(plain.ID, r.self, command.PID))
	want("after the start", true, false)

	owner := startSleep(t, nil)
	r.add(owner, time.Minute)
	want("with a deadline", true, true)
	end(t, owner)
	if !r.Runs("s", false) {
		t.Error("a job that is over hides one that runs")
	}
	want("after the owner's exit", true, false)
	end(t, command)
	want("after the command's exit", false, false)
}

func TestKill_ReachesOrphansAtOnce(t *testing.T) {
	r := newFallbackRig(t)
	commands, orphans := r.startOrphans(1)
	must(t, r.Kill(r.of("s")[0].ID, r.self))
	awaitExit(t, slices.Concat(commands, orphans))
}

func TestKill_ReachesWhatStartsLater(t *testing.T) {
	for name, proceed := range map[string]func(*rig){
		"tending": func(r *rig) { r.tend(r.of("s")[0], true) },
		"a look":  func(r *rig) { r.Keepers("s") },
		"the next process": func(r *rig) {
			r.Close()
			r.crash()
			r.Keepers("s")
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFallbackRig(t)
			j := r.add(r.self, 0)
			must(t, r.Kill(j.ID, r.self))
			r.Signal("s", syscall.SIGTERM) // does not revoke the kill
			late := startSleep(t, j.Mark(nil))
			proceed(r)
			awaitExit(t, []Process{late})
		})
	}
}

func TestRegistry_RecordsTheCommandAtOnce(t *testing.T) {
	r := newFallbackRig(t)
	j, command := r.add(r.self, 0), startSleep(t, nil)
	must(t, r.Started(j.ID, r.self, command.PID))
	r.crash()
	r.wantKeepers(command)
}

func TestDoom_OutlastsTheCommandAndACrash(t *testing.T) {
	for name, doom := range map[string]func(*rig, *Job){
		"by the owner": func(r *rig, j *Job) { must(r.t, r.Doom(j.ID, r.self)) },
		"by a signal":  func(r *rig, _ *Job) { r.Signal("s", syscall.SIGCONT) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newFallbackRig(t)
			j, cmd := r.start("setsid env -i " + sleeper("p") + " >/dev/null 3>&- & wait")
			p := r.process("p")
			doom(r, j)
			must(t, cmd.Process.Kill())
			_ = cmd.Wait() // it is killed
			r.crash()
			r.wantKeepers(p)
		})
	}
}

func TestTend_FollowsAChildWithoutAMark(t *testing.T) {
	r := newFallbackRig(t)
	_, cmd := r.start("env -i " + sleeper("p") + " & wait")
	p := r.process("p")
	r.tend(r.of("s")[0], true)
	must(t, cmd.Process.Kill())
	_ = cmd.Wait() // it is killed
	r.wantKeepers(p)
}

func TestSignal_SparesAJobThatWasDroppedMeanwhile(t *testing.T) {
	r := newFallbackRig(t)
	j, _ := r.start("exec " + sleeper("p"))
	p, e := r.process("p"), r.of("s")[0]
	before, _ := r.signal(e, 0)
	must(t, r.Drop(j.ID, r.self))
	if after, _ := r.signal(e, 0); !slices.Equal(before, []Process{p}) || len(after) > 0 {
		t.Errorf("signalled before the drop: %v, after it: %v", before, after)
	}
}

func TestOpen_KeepsAnUnreadableRecord(t *testing.T) {
	r := newFallbackRig(t)
	r.add(r.self, 0)
	unreadable := filepath.Join(r.dir, "0")
	must(t, os.Mkdir(unreadable, 0o700))
	r.crash()
	if _, err := os.Stat(unreadable); err != nil || !r.Has("s") {
		t.Errorf("%v; the other job is loaded: %v", err, r.Has("s"))
	}
}

func TestCondemn_NamesTheLivingOfMatchingJobs(t *testing.T) {
	r := newFallbackRig(t)
	commands, orphans := r.startOrphans(2)
	r.Search([]string{"s"})
	end(t, commands[1])
	for i, want := range [][]Process{{commands[0], orphans[0]}, {orphans[1]}} {
		got := r.Condemn("s", func(id string, _ time.Duration) bool { return id == r.of("s")[i].ID })
		if len(got) != 1 || !slices.Equal(got[0].Keepers, want) {
			t.Errorf("job %d: %+v, want the keepers %v", i, got, want)
		}
	}
}

// The cgroup is an ordinary directory, so the test sees what is written.
func TestSignal_KillsTheWholeCgroupOnlyIfAllMustDie(t *testing.T) {
	for _, x := range []struct {
		signal       syscall.Signal
		only, daemon bool
		written      string
	}{{syscall.SIGKILL, false, false, "1"}, {syscall.SIGTERM, false, false, ""}, {syscall.SIGKILL, true, false, ""}, {syscall.SIGKILL, false, true, ""}} {
		j := &Job{Root: startSleep(t, nil), Only: x.only, Cgroup: t.TempDir(), Session: -1}
		procs := fmt.Sprintln(j.Root.PID)
		if x.daemon {
			procs += fmt.Sprintln(startSleep(t, nil).PID)
		}
		for name, text := range map[string]string{"cgroup.events": "populated 1", "cgroup.procs": procs, "cgroup.kill": ""} {
			must(t, os.WriteFile(filepath.Join(j.Cgroup, name), []byte(text), 0o600))
		}
		_ = j.Signal(x.signal)
		if text, err := os.ReadFile(filepath.Join(j.Cgroup, "cgroup.kill")); err != nil || string(text) != x.written {
			t.Errorf("%+v: written %q: %v", x, text, err)
		}
	}
}

func TestLeased_CountsTheJobsWithADeadline(t *testing.T) {
	r := newFallbackRig(t)
	for _, deadline := range []time.Duration{time.Minute, 0, time.Hour} {
		r.add(r.self, deadline)
	}
	if got := r.Leased(); got != 2 {
		t.Errorf("got %d, want 2", got)
	}
}

// The cgroup is an ordinary directory.
func TestRegistry_EndsAJobInACgroupWithoutASearch(t *testing.T) {
	r := newFallbackRig(t)
	j, command, cgroup := r.add(r.self, 0), startSleep(t, nil), t.TempDir()
	must(t, r.Started(j.ID, r.self, command.PID))
	for name, text := range map[string]string{"cgroup.events": "populated 1", "cgroup.procs": fmt.Sprintln(command.PID)} {
		must(t, os.WriteFile(filepath.Join(cgroup, name), []byte(text), 0o600))
	}
	r.of("s")[0].Cgroup = cgroup
	if searched, _ := r.Search([]string{"s"}); searched || !r.ties(command) {
		t.Error("the cgroup does not show the command")
	}
	for _, want := range []int{1, 0} {
		if got := r.Condemn("s", func(string, time.Duration) bool { return true }); len(got) != want {
			t.Errorf("condemned: %v, want %d", got, want)
		}
	}
	must(t, r.Kill(j.ID, r.self))
	awaitExit(t, []Process{command})
}
