//go:build e2e

package noded

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

func TestSession_LastsAsLongAsItsProgram(t *testing.T) {
	withDirect(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		d.wantSession("after the login", a, true)
		d.restart()
		d.wantSession("after a restart", a, true)
		if got := client.Internal().Daemon(new(d.config())).Programs(); !slices.Equal(got, []uint64{a.session}) {
			d.t.Errorf("the daemon reports the sessions %v, want %d", got, a.session)
		}
		d.n1.end(a.sim)
		d.wantSession("after the exit", a, false)
	})
}

func TestSession_OutlastsAllKeepers(t *testing.T) {
	for _, name := range []string{"job,exit", "heir,exit", "job,logout", "heir,logout"} {
		t.Run(name, func(t *testing.T) {
			withDirect(t, func(d *direct) {
				a := d.withJob(0)
				keeper := a.Sleeper
				if strings.HasPrefix(name, "heir") {
					keeper = d.heir(a)
					a.Fate()
				}
				if strings.HasSuffix(name, "exit") {
					d.n1.end(a.sim)
				} else {
					_, err := d.forwarder.Logout(a.ctx, &gulmv1.LogoutRequest{LoginId: a.loginID, AfterJobs: true})
					d.must(err)
				}
				d.wantSession("while it runs", a, true)
				d.restart()
				d.wantSession("after a restart", a, true)
				d.wantFate("the keeper", keeper, testbed.Spared)
				d.wantSession("after its exit", a, false)
			})
		})
	}
}

func TestSession_OutlastsTheJobOfAnInnerSession(t *testing.T) {
	withDirect(t, func(d *direct) {
		outer, stranger := d.loggedIn(client.ReleaseLocks, 0), d.loggedIn(client.ReleaseLocks, 0)
		inner := *outer
		inner.loginID = []byte("0123456789abcdef")
		d.must(d.tryLogin(&inner, nil))
		_, err := d.addJob(&inner, 0, outer.loginID, stranger.loginID)
		d.must(err)
		d.n1.end(outer.sim)
		d.n1.end(stranger.sim)
		d.wantSession("while the job runs", outer, true)
		d.wantSession("of another process", stranger, false)
		inner.Fate()
		d.wantSession("after its exit", outer, false)
	})
}

func TestSession_StaysWhileItsDescriptorCannotBeChecked(t *testing.T) {
	withDirect(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		path := d.fileOf(a, names.FamilyDir)
		d.must(errors.Join(os.Remove(path), os.Symlink(path, path)))
		d.n1.end(a.sim)
		d.wantSession("while the file cannot be opened", a, true)
		d.must(os.Remove(path))
		d.wantSession("without the file", a, false)
	})
}

func TestKilledAgent_FailsTheNodeUnlessItShutsDown(t *testing.T) {
	withDirect(t, func(d *direct) {
		d.n1.end(d.loggedIn(client.FenceNode, 0).sim)
		synctest.Wait()
		next := &nodeDaemon{settings: d.settings, forwarder: d.forwarder, programs: d.programs, dlm: stubDLM{}}
		probes := next.config().Probes
		if probes[len(probes)-1].Run(d.t.Context(), nil) == nil {
			d.t.Error("the heartbeats go on")
		}
		close(d.n1.shutdown)
		if !(programsKernel{processKernel{daemonKernel{machine: d.n1, alive: d.n1.ctx}, &daemonRun{}}}).ShutsDown() {
			d.t.Error("the watchers do not learn of the shutdown")
		}
	})
}

func TestAwaitEnd_ReturnsOnlyForAProcessThatIsGone(t *testing.T) {
	s := testbed.StartSleeper(t)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := s.ID.AwaitEnd(ctx); err == nil {
		t.Error("a running process has ended")
	}
	proctest.WithoutDescriptors(t, func() {
		if err := s.ID.AwaitEnd(t.Context()); err == nil {
			t.Error("a process that cannot be watched has ended")
		}
	})
	s.Fate()
	if err := s.ID.AwaitEnd(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestStop_LeavesTheSessionOfARunningProgram(t *testing.T) {
	for _, shutdown := range []bool{false, true} {
		withDirect(t, func(d *direct) {
			a, node := d.loggedIn(client.ReleaseLocks, 0), d.forwarder.node
			d.programs.EndDueSessions(d.t.Context())
			if shutdown {
				close(d.n1.shutdown)
			} else {
				d.n1.stopDaemon()
			}
			d.wantSession("while the program runs", a, true)
			d.must(node.Err())
			d.n1.end(a.sim)
			d.wantSession("after its exit", a, false)
			if node.Err() == nil {
				d.t.Error("the daemon has not stopped")
			}
		})
	}
}

func TestKillPrograms_FailsUntilTheyAreGone(t *testing.T) {
	withDirect(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		if d.killPrograms() == nil {
			d.t.Error("no error, although the kernel has not reported the exit")
		}
		d.wantFate("the program", a.Sleeper, syscall.SIGKILL)
		d.n1.end(a.sim)
		d.must(d.killPrograms())
	})
}

func TestJob_OfAnotherSessionIsKilled(t *testing.T) {
	withDirect(t, func(d *direct) {
		present, earlier := d.withJob(0), d.newApplicant()
		_, err := d.programs.Add(programs.Caller{Process: earlier.ID}, &gulmv1.LoginRequest{LoginId: earlier.loginID},
			programs.Request{}, programs.DaemonSession{Number: d.forwarder.node.Session() + 1})
		d.must(err)
		_, err = d.addJob(earlier, 0)
		d.must(err)
		time.Sleep(2 * lookPeriod)
		d.wantFate("the job of the other session", earlier.Sleeper, syscall.SIGKILL)
		d.wantFate("the job of the present one", present.Sleeper, testbed.Spared)
	})
}

func TestJob_IsKilledWithTheSessionOfTheNode(t *testing.T) {
	for name, end := range map[string]func(*direct){
		"expired": func(d *direct) { client.Internal().Daemon(new(d.config())).OnExpired() },
		"closed":  func(d *direct) { d.must(d.forwarder.node.Close()) },
	} {
		withDirect(t, func(d *direct) {
			job, plain := d.withJob(0), d.loggedIn(client.ReleaseLocks, 0)
			end(d)
			time.Sleep(2 * stopPeriod)
			d.wantFate(name+": the job", job.Sleeper, syscall.SIGKILL)
			d.wantFate(name+": a program without a job", plain.Sleeper, testbed.Spared)
		})
	}
}

func TestShutdown_KillsOnlyProgramsThatReleaseTheirLocks(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		releasing, keeping := d.loggedIn(client.ReleaseLocks, 0), d.loggedIn(client.KeepLocks, 0)
		if d.killPrograms() == nil {
			d.t.Error("no error, although both sessions remain")
		}
		d.wantFate("the program that releases them", releasing.Sleeper, syscall.SIGKILL)
		d.wantFate("the one that keeps them", keeping.Sleeper, testbed.Spared)
	})
}

func TestStop_HandsAHoldOverOnlyWithAMaster(t *testing.T) {
	withDirect(t, func(d *direct) {
		startJob := func() (finish func()) {
			a := d.loggedIn(client.ReleaseLocks, 0)
			_, err := d.local.Hold(a.ctx, &gulmv1.HoldRequest{LoginId: a.loginID, HoldMs: time.Hour.Milliseconds()})
			d.must(err)
			return func() { d.n1.end(a.sim) }
		}
		startJob()()
		if time.Sleep(time.Second); d.neededBy() != "" {
			d.t.Error("a finished job delays the stop")
		}
		finish := startJob()
		d.cluster.KillServer("lk1")
		finish()
		if time.Sleep(time.Second); d.neededBy() == "" {
			d.t.Error("a daemon without a master may leave the hold behind")
		}
		if starting := (&nodeDaemon{programs: d.programs, forwarder: &forwarder{}}); starting.neededBy() == "" {
			d.t.Error("a daemon that is not logged in may leave the hold behind")
		}
	})
}
