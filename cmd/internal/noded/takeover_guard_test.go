//go:build e2e

package noded

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/pflag"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/noded/storageprobe"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/internal/testbed"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// orphanedDir is the run directory of a daemon that has crashed. It has no proof of life, so all leases are over.
type orphanedDir struct {
	t   *testing.T
	dir string
}

// withOrphanedDir runs a test in a bubble, which also fails it if a guard of leases is left running.
func withOrphanedDir(t *testing.T, test func(orphanedDir)) {
	o := orphanedDir{dir: t.TempDir()}
	t.Setenv("TMPDIR", t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		o.t = t
		test(o)
	})
}

func (o orphanedDir) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o orphanedDir) put(folder, name, content string) {
	o.must(errors.Join(os.MkdirAll(filepath.Join(o.dir, folder), 0o755), os.WriteFile(filepath.Join(o.dir, folder, name), []byte(content), 0o600)))
}

// leave starts a program, and writes its record.
func (o orphanedDir) leave(r *programs.Record) *testbed.Sleeper {
	s := testbed.StartSleeper(o.t)
	r.LoginID, r.PID, r.UID, r.Started = itoa(s.ID.PID), s.ID.PID, s.ID.UID, s.ID.Started
	data, err := json.Marshal(r)
	o.must(err)
	o.put(programs.RecordDir, r.LoginID, string(data))
	o.put(names.FamilyDir, r.LoginID, "")
	return s
}

// originWithoutFiles has an empty configuration directory.
func originWithoutFiles(t *testing.T, runDir string) origin {
	flags := pflag.NewFlagSet("gulm_noded", pflag.ContinueOnError)
	addFlags(flags)
	if err := flags.Parse([]string{"--config", t.TempDir(), "--run-dir", runDir}); err != nil {
		t.Fatal(err)
	}
	return origin{kernel: linux{}, flags: flags}
}

// slowKillLog makes each pass with a victim take a time, as a slow search would. The report follows the line in the log.
func slowKillLog(delay time.Duration) *slog.Logger {
	return slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.MessageKey && a.Value.String() == "job is killed" {
			time.Sleep(delay)
		}
		return a
	}}))
}

func TestTakeOver_GivesUpWithoutLeases(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0") // is never asked
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	for name, c := range map[string]struct {
		unusable, blocked bool
		slow, want        string
	}{
		"no settings":                {unusable: true, want: errUnusable.Error()},
		"a failed login":             {want: "login"},
		"the same beside slow files": {slow: "slow", want: "login"},
		"a damaged run directory":    {blocked: true, want: "leased jobs are not supervised"},
	} {
		withOrphanedDir(t, func(o orphanedDir) {
			fenced := o.leave(&programs.Record{})
			o.put("login", "obstacle", "")
			if c.blocked {
				o.must(os.Symlink("gone", filepath.Join(o.dir, jobs.Dir)))
			}
			s := &Settings{RunDir: o.dir, Development: true, Cluster: "c", Name: "n1", Servers: []string{server.Addr().String()}}
			signals := make(chan os.Signal, 1)
			defer time.AfterFunc(attemptPause/2, func() { signals <- syscall.SIGTERM }).Stop()
			began := time.Now()
			err := originWithoutFiles(o.t, o.dir).takeOver(choice{reading: reading{Settings: s, slow: c.slow}, unusable: c.unusable}, signals, slowKillLog(0))
			if err == nil || !strings.Contains(err.Error(), c.want) || time.Since(began) > 0 {
				o.t.Errorf("%s: %v after %v", name, err, time.Since(began))
			}
			if got := fenced.Fate(); got != testbed.Spared {
				o.t.Errorf("%s: a program without a lease got signal %d", name, got)
			}
		})
	}
}

func TestTakeOver_GuardsLeasesUntilItIsStopped(t *testing.T) {
	t.Setenv(service.NotifyEnv, "")
	withManualPasses(t, func(d *direct) {
		a, signals := d.loggedIn(client.ReleaseLocks, 100_000*time.Hour), make(chan os.Signal, 1)
		pass := d.programs.WitnessGrants(a.ctx, d.recordOf(a), func(*gulmv1.SessionReply) error { return nil })
		d.must(pass(&gulmv1.SessionReply{Events: []*gulmv1.Event{{}}})) // its lease begins
		time.AfterFunc(5*attemptPause/2, func() {
			if !a.ID.InJob().Alive() {
				d.t.Error("the program is killed while its lease lasts")
			}
			signals <- syscall.SIGTERM
		})
		d.must(os.RemoveAll(recordDirOf(d.n1.runDir))) // else the second attempt would have settings
		c := choice{reading: reading{Settings: &Settings{RunDir: d.n1.runDir}}, unusable: true}
		d.must(originWithoutFiles(d.t, d.n1.runDir).takeOver(c, signals, d.log))
		d.wantFate("the program", a.Sleeper, syscall.SIGKILL)
		time.Sleep(attemptPause) // the last reading is not awaited
	})
}

func TestNewDaemon_LeavesNoGuardAfterAnError(t *testing.T) {
	withOrphanedDir(t, func(o orphanedDir) {
		o.put("", "kernel.json", "{")
		if _, err := newDaemon(&Settings{RunDir: o.dir, KernelDLM: true}, linux{}, slowKillLog(0)); err == nil {
			o.t.Error("no error for a damaged state of the DLM")
		}
	})
}

func TestPostStop_WaitsLongOnlyForKillsOfLostLocks(t *testing.T) {
	lease, maxTime := programs.LeaseDeadlines{Term: 1, Kill: 2}, programs.JobTerms{Until: 1, Exec: programs.ExecTerms{Job: "job"}}
	for name, c := range map[string]struct {
		r       *programs.Record
		takes   time.Duration
		want    syscall.Signal
		reports int
	}{
		"a lease":                 {&programs.Record{Lease: lease}, 3 * programs.ExitPatience, syscall.SIGKILL, 1},
		"a maximum run time":      {&programs.Record{Terms: maxTime}, programs.ExitPatience / 2, syscall.SIGTERM, 1},
		"the same in a slow pass": {&programs.Record{Terms: maxTime}, 3 * programs.ExitPatience, syscall.SIGTERM, 0},
	} {
		withOrphanedDir(t, func(o orphanedDir) {
			s := o.leave(c.r)
			originWithoutFiles(o.t, o.dir).guardAfterStop(slowKillLog(c.takes))
			if reports, got := unsentKills(o.dir), s.Fate(); got != c.want || reports != c.reports {
				o.t.Errorf("%s: signal %d and %d reports at the exit", name, got, reports)
			}
			time.Sleep(c.takes)
		})
	}
}

func TestPostStop_LeavesAloneWhatItCannotTakeOver(t *testing.T) {
	withOrphanedDir(t, func(o orphanedDir) {
		origin := originWithoutFiles(o.t, o.dir)
		origin.guardAfterStop(slowKillLog(0))
		if left, err := os.ReadDir(o.dir); err != nil || len(left) > 0 {
			o.t.Errorf("an empty run directory gets %v, %v", left, err)
		}
		s := o.leave(&programs.Record{})
		o.must(os.Symlink("gone", filepath.Join(o.dir, jobs.Dir)))
		if origin.guardAfterStop(slowKillLog(0)); s.Fate() != testbed.Spared {
			o.t.Error("a program without a lease is killed")
		}
	})
}

// The bridge could not take over while the cleanup has locked the run directory.
func TestPostStop_LeavesTheLeasesToAWaitingBridge(t *testing.T) {
	withOrphanedDir(t, func(o orphanedDir) {
		leased, daemon := o.leave(&programs.Record{Lease: programs.LeaseDeadlines{Term: 1, Kill: 2}}), testbed.StartSleeper(o.t)
		o.put("", "kernel.json", mounted)
		waiting := exec.Command("gulm_noded", "--config", o.t.TempDir(), "--run-dir", o.dir, "--kernel-dlm=false")
		waiting.Env = append(os.Environ(), "_GULM_BRIDGE_FOR="+itoa(daemon.ID.PID))
		o.must(waiting.Start())
		defer func() { _, _ = waiting.Process.Kill(), waiting.Wait() }()
		testbed.AwaitKernel(o.t, "the bridge", func() bool { return service.BridgeExists(o.dir) || !leased.ID.InJob().Alive() })
		originWithoutFiles(o.t, o.dir).guardAfterStop(slowKillLog(0))
		if got := leased.Fate(); got != testbed.Spared {
			o.t.Errorf("the program got signal %d", got)
		}
	})
}

func TestBridge_TakesNothingOverWithoutLockspaces(t *testing.T) {
	o := orphanedDir{t, t.TempDir()}
	leased := o.leave(&programs.Record{Lease: programs.LeaseDeadlines{Term: 1, Kill: 2}})
	cmd := exec.CommandContext(t.Context(), "gulm_noded", "--config", t.TempDir(), "--run-dir", o.dir, "--kernel-dlm=false")
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir(), "_GULM_BRIDGE_FOR="+itoa(testbed.StartSleeper(t).ID.PID))
	out, err := cmd.CombinedOutput()
	if got := leased.Fate(); err != nil || got != testbed.Spared {
		t.Errorf("%v, and the program got signal %d:\n%s", err, got, out)
	}
}

func TestStart_GuardsLeasesAtOnceBesideAFIFO(t *testing.T) {
	withOrphanedDir(t, func(o orphanedDir) {
		leased, began := o.leave(&programs.Record{Lease: programs.LeaseDeadlines{Term: 1, Kill: 2}}), time.Now()
		o.must(syscall.Mkfifo(filepath.Join(o.dir, programs.RecordDir, "01"), 0o600))
		p, err := programs.Open(o.dir, nil, programsKernel{linux{}}, jobs.CgroupsOff, slowKillLog(lookPeriod/2))
		o.must(err)
		p.Close()
		if took, reports, got := time.Since(began), unsentKills(o.dir), leased.Fate(); took > lookPeriod || reports != 1 || got != syscall.SIGKILL {
			o.t.Errorf("signal %d and %d reports at the exit after %v", got, reports, took)
		}
	})
}

// startedDLM takes over no lockspace.
type startedDLM struct{ stubDLM }

func (startedDLM) Start(*client.Node) {}

// The start of a process can wait for memory, and its reclaim for the daemon.
func TestStorageProbe_StartsOnlyWhileTheKernelGetsAnswers(t *testing.T) {
	withDirect(t, func(d *direct) {
		next := &nodeDaemon{forwarder: d.forwarder, dlm: startedDLM{}}
		if next.answersKernel() {
			d.t.Error("it may start before the takeover")
		}
		if next.startDLM(); !next.answersKernel() {
			d.t.Error("it may not start after the takeover")
		}
		d.cluster.PowerOffServer("lk1")
		if time.Sleep(d.forwarder.node.Expiry()); next.answersKernel() {
			d.t.Error("it may start during an outage")
		}
	})
}

func TestExit_AfterTheSessionWaitsForASlowKill(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		a, run := d.withJob(0), locked(&d.n1.mu, func() *daemonRun { return d.n1.daemon })
		synctest.Wait()
		d.programs.Log = slowKillLog(3 * programs.ExitPatience)
		d.must(d.forwarder.node.Close())
		<-run.over
		if got := unsentKills(d.n1.runDir); got != 1 {
			d.t.Errorf("%d reports at the exit, want 1", got)
		}
		d.wantFate("the job", a.Sleeper, syscall.SIGKILL)
	})
}

func TestStart_KillsTheHoldersOfEveryDamagedRecord(t *testing.T) {
	for name, c := range map[string]struct {
		content string
		want    syscall.Signal
	}{
		"intact":             {`{"login_id":"01"}`, testbed.Spared},
		"of another session": {`{"login_id":"02"}`, syscall.SIGKILL},
		"unreadable lease":   {`{"login_id":"01","lease":"?"}`, syscall.SIGKILL},
	} {
		withOrphanedDir(t, func(o orphanedDir) {
			o.put(programs.RecordDir, "01", c.content)
			o.put(names.FamilyDir, "01", "")
			f, err := os.Open(filepath.Join(o.dir, names.FamilyDir, "01"))
			o.must(err)
			defer f.Close()
			o.must(syscall.Flock(int(f.Fd()), syscall.LOCK_SH))
			holder := testbed.StartSleeper(o.t, f)
			o.must(f.Close())
			p, err := programs.Open(o.dir, nil, programsKernel{linux{}}, jobs.CgroupsOff, slowKillLog(0))
			o.must(err)
			testbed.AwaitKernel(o.t, "the kill", func() bool { return c.want == testbed.Spared || !holder.ID.InJob().Alive() })
			time.Sleep(time.Second)
			p.Close()
			left, _ := filepath.Glob(filepath.Join(o.dir, "*", "01"))
			if got, kept := holder.Fate(), map[bool]int{true: 1}[c.want == testbed.Spared]; got != c.want || len(left) != 2*kept || len(p.List()) != kept {
				o.t.Errorf("%s: signal %d, the files %q and the sessions %v", name, got, left, p.List())
			}
		})
	}
}

func TestStart_RepairsTheRunDirectory(t *testing.T) {
	o := orphanedDir{t, t.TempDir()}
	o.put(pidFile, "obstacle", "")
	unlock, err := lockFolder(o.dir)
	o.must(err)
	unlock()
}

func TestStart_DeletesOnlyARecordThatNoProcessNeeds(t *testing.T) {
	for name, c := range map[string]struct {
		inherited    *predecessor
		locked, kept bool
	}{
		"a first start":           {},
		"a takeover":              {inherited: &predecessor{}, kept: true},
		"beside a running daemon": {locked: true, kept: true},
	} {
		withOrphanedDir(t, func(o orphanedDir) {
			record := filepath.Join(recordDirOf(o.dir), "record")
			o.must(os.Mkdir(filepath.Dir(record), 0o700))
			o.must(os.WriteFile(record, nil, 0o600))
			if c.locked {
				unlock, err := lockFolder(o.dir)
				o.must(err)
				defer unlock()
			}
			start := choice{reading: reading{Settings: &Settings{RunDir: o.dir}}, inherited: c.inherited}
			unlock, err := start.claimRunDir()
			if err == nil {
				unlock()
			}
			if _, gone := os.Stat(record); (err != nil) != c.locked || (gone == nil) != c.kept {
				o.t.Errorf("%s: %v; the record: %v", name, err, gone)
			}
		})
	}
}

func TestStart_SaysWhyItDoesNotRun(t *testing.T) {
	empty, orphaned := t.TempDir(), orphanedDir{t, t.TempDir()}
	orphaned.leave(&programs.Record{})
	in := func(runDir string, args ...string) []string {
		return append([]string{"--config", t.TempDir(), "--run-dir", runDir}, args...)
	}
	for _, c := range []struct {
		args   []string
		status int
		begins string
		has    string
	}{
		{[]string{"--help"}, ExitOK, "gulm_noded is the node daemon", ""},
		{[]string{storageprobe.Hook}, ExitOK, "", ""},
		{append([]string{storageprobe.Hook}, in(empty)...), ExitConfig, "gulm_noded: unknown flag: " + storageprobe.Hook, ""},
		{in(empty, "stray"), ExitConfig, `gulm_noded: unexpected argument "stray"`, ""},
		{in(empty, "stray", "--verbose"), ExitConfig, "gulm_noded: unknown flag: --verbose", ""},
		{in(empty, "--check", "--verbose"), ExitConfig, "gulm_noded: unknown flag: --verbose", ""},
		{in(empty, "--version", "--verbose"), ExitConfig, "gulm_noded: unknown flag: --verbose", ""},
		{in(empty), ExitConfig, "gulm_noded: ", "servers is not set"},
		{in(orphaned.dir), ExitConfig, "", errUnusable.Error()},
	} {
		cmd := exec.CommandContext(t.Context(), "gulm_noded", c.args...)
		cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir(), service.NotifyEnv+"=")
		out, _ := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != c.status || !strings.HasPrefix(string(out), c.begins) || !strings.Contains(string(out), c.has) {
			t.Errorf("%q: %v:\n%s", c.args, cmd.ProcessState, out)
		}
	}
}

// Its replacement waits for that.
func TestAwaitTurn_EndsWithTheStandIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
		defer cancel()
		began := time.Now()
		var unasked service.Manager
		if awaitTurn(ctx, unasked, new(atomic.Bool)); time.Since(began) != time.Second/2 {
			t.Errorf("returned after %v", time.Since(began))
		}
	})
}

func TestStop_DuringTheLoginKeepsWhatTheNextProcessNeeds(t *testing.T) {
	t.Parallel()
	for name, restarts := range map[string]bool{"restart": true, "stop": false} {
		t.Run(name, func(t *testing.T) {
			h := newHeir(t, inheritedLease)
			h.Kill("lk1")
			if restarts {
				h.underSystemd("running")
			}
			h.restart()
			h.awaitFolderLock()
			h.Must(h.daemon.Process.Signal(syscall.SIGTERM))
			h.daemon.Exits(ExitOK)
			if _, err := os.Stat(h.record()); err != nil {
				t.Errorf("a session is left without the last good settings: %v", err)
			}
			if restarts {
				h.job.say(t, "alive")
				h.job.reads(t, "alive")
			}
		})
	}
}

func TestExit_AfterAnErrorKillsLeasedProgramsUnlessASuccessorWill(t *testing.T) {
	t.Parallel()
	for name, restarts := range map[string]bool{"under systemd": true, "alone": false} {
		t.Run(name, func(t *testing.T) {
			h := newHeir(t, inheritedLease)
			h.job.End(syscall.SIGKILL)
			if restarts {
				h.underSystemd("running")
				h.restart()
				h.awaitNode("n1")
			}
			program := h.runner("guarded", "n1", "guarded")
			program.reads(t, "held")
			h.Must(errorOf(h.Admin("lk1").ForceExpire(t.Context(), &gulmv1.ForceExpireRequest{Node: "n1", Reason: "test"})))
			h.daemon.Exits(ExitFailed)
			if _, err := os.Stat(h.record()); err != nil {
				t.Errorf("the next process has no last good settings: %v", err)
			}
			if killed := strings.Contains(h.daemon.Log.String(), "no node daemon is left to supervise its lease"); killed == restarts {
				t.Fatalf("the program is killed: %v:\n%s", killed, h.daemon.Log)
			}
			if !restarts {
				program.ends(t)
			}
		})
	}
}

func TestExit_OnASecondSignalLeavesLeasedJobsToTheNextProcess(t *testing.T) {
	h := newHeir(t, inheritedLease)
	h.Must(h.daemon.Process.Signal(syscall.SIGTERM))
	h.WaitLog(h.daemon.Command, "still needed")
	h.Must(h.daemon.Process.Signal(syscall.SIGTERM))
	h.daemon.Exits(ExitOK)
	h.startDaemon()
	h.wantTakenOver("the next process", "")
}
