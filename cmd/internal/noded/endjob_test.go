//go:build e2e

package noded

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/testbed"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/server/diagnosis"
)

// askEndJob makes one call for the lock "job".
func (f *farm) askEndJob(token uint64, dryRun bool) (*gulmv1.EndJobReply, error) {
	req := &gulmv1.EndJobRequest{Lockspace: []byte("jobs"), Name: []byte("job"), Token: token, Operator: "alice", DryRun: dryRun, Now: f.endsNow}
	reply, err := f.Admin("lk1").EndJob(f.t.Context(), req)
	return reply, gulmerr.FromStatus(err)
}

// orderEnd repeats an order until it is confirmed or has taken effect. The token 0 stands for that of the only holder.
func (f *farm) orderEnd(token uint64) uint64 {
	f.t.Helper()
	holder, err := f.askEndJob(token, true)
	f.Must(err)
	f.eventually("the confirmation of the order", func() bool {
		reply, err := f.askEndJob(holder.GetToken(), false)
		return reply.GetEnding() || errors.Is(err, gulmerr.ErrNotPending)
	})
	return holder.GetToken()
}

func (f *farm) status() *gulmv1.StatusReply {
	f.t.Helper()
	status, err := f.Status("lk1")
	f.Must(err)
	return status
}

func (f *farm) awaitWaiter() {
	f.t.Helper()
	f.eventually("a waiting request", func() bool { return f.status().GetWaiters() > 0 })
}

// stoppedHolder returns the record of that problem, nil if there is none.
func (f *farm) stoppedHolder() *gulmv1.Wait {
	waits := f.status().GetWaits()
	if i := slices.IndexFunc(waits, func(w *gulmv1.Wait) bool { return w.GetKind() == string(diagnosis.KindHolderStopped) }); i >= 0 {
		return waits[i]
	}
	return nil
}

// runLines returns the lines of a node daemon about runs.
func runLines(noded *command) []string {
	return slices.DeleteFunc(strings.Split(noded.Log.String(), "\n"), func(line string) bool { return !strings.Contains(line, "run has ended") })
}

// wantRunLine waits for the nth line of a node, and checks that it is the last so far, and has all parts.
func (f *farm) wantRunLine(node string, n int, parts ...string) {
	f.t.Helper()
	f.eventually("the line of a run", func() bool { return len(runLines(f.procs[node])) >= n })
	lines := runLines(f.procs[node])
	lacks := func(part string) bool { return !strings.Contains(lines[n-1], part) }
	if len(lines) != n || slices.ContainsFunc(append(parts, "lockspace=jobs resource=job ", " user=", " dur="), lacks) {
		f.t.Errorf("want %d lines, the last with %q:\n%s", n, parts, strings.Join(lines, "\n"))
	}
}

func TestEndJob_EndsEveryKindOfJobAndNotItsSuccessor(t *testing.T) {
	t.Parallel()
	const script = "echo held; sleep 1000 & wait"
	for name, start := range map[string]func(f *farm) *command{
		"command":      func(f *farm) *command { return f.run("n1", script) },
		"minimum hold": func(f *farm) *command { return f.run("n1", script, "--min-hold", "1h") },
		"with parent":  func(f *farm) *command { return f.run("n1", script, "--max-time", "1h") },
		"children":     func(f *farm) *command { return f.run("n1", "sleep 1000 & echo held") },
		"coprocess":    func(f *farm) *command { c := f.lockedCaller(); c.say(f.t, "echo held"); return c.command },
		"function":     func(f *farm) *command { return f.start("runner", []string{f.socket("n1")}, "runner") },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFarm(t, 1, "n1", "n2")
			holder := start(f)
			holder.reads(t, "held")
			next := f.run("n2", "echo held; read line; echo alive")
			f.awaitWaiter()
			token := f.orderEnd(0)
			next.reads(t, "held")
			holder.ends(t)
			if _, err := f.askEndJob(token, false); !errors.Is(err, gulmerr.ErrNotPending) {
				t.Errorf("a repeated order: %v", err)
			}
			next.say(t, "")
			next.reads(t, "alive")
			f.wantRunLine("n1", 1, "token="+itoa(int(token))+" ", "result=killed", "operator=alice")
			if nodes := f.status().GetKilledJobNodes(); len(nodes) > 0 {
				t.Errorf("the status takes it for a fault of %v", nodes)
			}
			f.noneFenced()
		})
	}
}

// The job ignores SIGTERM, so the daemon's next process must send SIGKILL.
func TestEndJob_LockMovesOnlyAfterTheExitAlsoAcrossARestart(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	holder := f.run("n1", "trap '' TERM; echo held; exec sleep 1000")
	holder.reads(t, "held")
	next := f.run("n2", "echo held")
	f.orderEnd(0)
	f.procs["n1"].End(syscall.SIGKILL)
	f.startNode("n1")
	next.reads(t, "held")
	if host.IsRunning(holder.Process.Pid) {
		t.Error("the lock has moved while the job runs")
	}
	f.noneFenced()
}

func TestEndJob_NeedsATokenForOneOfSeveralHolders(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"--slots=2", "--mode=PR"} {
		t.Run(flag, func(t *testing.T) {
			f := newFarm(t, 1, "n1")
			first := f.run("n1", "echo held; read line; echo alive", flag)
			first.reads(t, "held")
			second := f.run("n1", "echo $GULM_TOKEN; exec sleep 1000", flag)
			token, _ := second.reads(t, "")
			if _, err := f.askEndJob(0, true); !errors.Is(err, gulmerr.ErrInUse) || !strings.Contains(err.Error(), "with token "+token) {
				t.Fatal(err)
			}
			if _, err := f.askEndJob(0, false); !errors.Is(err, gulmerr.ErrInvalid) {
				t.Fatal(err)
			}
			f.orderEnd(parseToken(t, token))
			second.ends(t)
			first.say(t, "")
			first.reads(t, "alive")
		})
	}
}

func TestEndJob_EndsTheHoldOfAFinishedJob(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *farm{
		"fenced":      func(t *testing.T) *farm { t.Helper(); return newFarm(t, 1, "n1", "n2") },
		"leases only": func(t *testing.T) *farm { t.Helper(); return newLeasesFarm(t, longLease) },
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t)
			f.finishes(t, f.run("n1", "true", "--min-hold", "1h"), f.procs["n1"], 0)
			f.eventually("the hold", func() bool { reply, _ := f.askEndJob(0, true); return reply.GetFinished() })
			f.orderEnd(0)
			f.run("n2", "echo held").reads(t, "held")
		})
	}
}

func TestEndJob_RejectsWhatIsNoJobAndAFailedNode(t *testing.T) {
	f := newFarm(t, 1, "n1")
	if _, err := f.askEndJob(0, true); !errors.Is(err, gulmerr.ErrNotPending) {
		t.Errorf("a free lock: %v", err)
	}
	application := f.holder("a", "n1")
	line, _ := application.reads(t, "held")
	if _, err := f.askEndJob(parseToken(t, line), false); !errors.Is(err, gulmerr.ErrWrongState) || !strings.Contains(err.Error(), "is no job") {
		t.Errorf("an application: %v", err)
	}
	application.say(t, "logout")
	application.reads(t, "out")

	line, _ = f.run("n1", "echo $GULM_TOKEN; exec sleep 1000").reads(t, "")
	_, err := f.Admin("lk1").PauseFencing(t.Context(), &gulmv1.PauseFencingRequest{Operator: "alice", Reason: "test"})
	f.Must(err)
	f.procs["n1"].Signal(syscall.SIGSTOP)
	defer f.procs["n1"].Signal(syscall.SIGCONT)
	_, err = f.Admin("lk1").ForceExpire(t.Context(), &gulmv1.ForceExpireRequest{Node: "n1", Operator: "alice", Reason: "test"})
	f.Must(err)
	// An operator's expiry may be fenced in spite of the pause, which releases the lock.
	if _, err := f.askEndJob(parseToken(t, line), false); !errors.Is(err, gulmerr.ErrWrongState) && f.Fenced() == "" {
		t.Errorf("a failed node: %v", err)
	}
}

func TestStoppedHolder_IsAProblemOnlyWhileOthersWait(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(f *farm) (pid int){
		"command":         func(f *farm) int { return f.readsPID(f.run("n1", "echo held $$; exec sleep 1000"), "held") },
		"below a wrapper": func(f *farm) int { return f.readsPID(f.run("n1", "sleep 1000 & echo held $!; wait"), "held") },
		"coprocess":       func(f *farm) int { return f.lockedCaller().Process.Pid },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFarm(t, 1, "n1", "n2")
			f.Must(syscall.Kill(start(f), syscall.SIGSTOP))
			f.eventually("the stop to be reported", func() bool {
				return slices.ContainsFunc(f.status().GetNodes(), func(n *gulmv1.Node) bool {
					return slices.ContainsFunc(n.GetSessions(), (*gulmv1.Session).GetStopped)
				})
			})
			if w := f.stoppedHolder(); w != nil {
				t.Errorf("nobody waits, yet: %v", w)
			}
			next := f.run("n2", "echo held")
			f.eventually("the problem", func() bool { return f.stoppedHolder() != nil })
			if w := f.stoppedHolder(); w.GetJob() != "job" || w.GetNode() != "n1" || w.GetToken() == 0 {
				t.Fatal(w)
			}
			f.orderEnd(f.stoppedHolder().GetToken())
			next.reads(t, "held")
		})
	}
}

func TestStoppedRun_IsKilledOnlyWithAGrantAndNoCommand(t *testing.T) {
	t.Parallel()
	f := newServersWith(t, steadyExpiry, 1, "n1", "n2").startNodes()
	started := f.start("started", []string{f.socket("n1")}, "gulm_tool", "run", "--lock", "other", "--",
		"gulm_tool", "run", "--lock", "job", "--slots", "2", "--", "sh", "-c", "echo held; read line")
	started.reads(t, "held")
	second := f.run("n2", "echo held; read line", "--slots", "2")
	second.reads(t, "held")
	ran := filepath.Join(t.TempDir(), "ran")
	waiter := f.run("n1", ": >"+ran, "--slots", "2", "--min-hold", "1h")
	f.awaitWaiter()
	waiter.Signal(syscall.SIGSTOP)
	started.Signal(syscall.SIGSTOP)
	time.Sleep(pastSteadyExpiry + 2*stoppedPeriod)
	if log := f.procs["n1"].Log.String(); strings.Contains(log, "job is killed") {
		t.Fatalf("a run without a grant, or with a command, is killed:\n%s", log)
	}

	started.Signal(syscall.SIGCONT)
	started.say(t, "")
	second.say(t, "")
	started.ends(t)
	second.ends(t)
	f.eventually("the kill", func() bool { return slices.Contains(f.status().GetKilledJobNodes(), "n1") })
	for range 2 {
		f.run("n2", "echo held; read line", "--slots", "2").reads(t, "held")
	}
	if _, err := os.Stat(ran); err == nil {
		t.Error("the command has run")
	}
	f.noneFenced()
}

func TestStoppedRun_AStoppedParentDelaysNoCommand(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	holder := f.run("n2", "echo held; read line")
	holder.reads(t, "held")
	waiter := f.run("n1", "echo held", "--max-time", "1h")
	f.awaitWaiter()
	waiter.Signal(syscall.SIGSTOP)
	holder.say(t, "")
	waiter.reads(t, "held")
	f.run("n2", "true").Exits(0)
	waiter.Signal(syscall.SIGCONT)
	waiter.Exits(0)
}

func TestHistory_EachRunLeavesOneLine(t *testing.T) {
	f := newServersWith(t, testbed.LongExpiry, 1, "n1", "n2").startNodes()
	// The parent does not reap the command, so its status is known on any kernel.
	unreaped := f.start("failing", []string{f.socket("n1")}, "sh", "-c", `gulm_tool run --lock job -- sh -c 'echo $GULM_TOKEN; exit 3' & exec sleep 1000`)
	token, _ := unreaped.reads(t, "")
	f.wantRunLine("n1", 1, "token="+token+" ", `result="exit 3"`)

	c := f.lockedCaller()
	for i, wait := range []string{"0", "100ms"} {
		f.run("n2", "true", "--wait", wait).ends(t)
		f.wantRunLine("n2", i+1, "token=0 ", "result=skipped", "held by node n1")
	}
	interrupted := f.run("n2", "true")
	f.awaitWaiter()
	interrupted.End(syscall.SIGKILL)
	f.wantRunLine("n2", 3, "token=0 ")
	c.do("release", "released 0")
	f.wantRunLine("n1", 2, "result=released")

	function := f.start("runner", []string{f.socket("n1")}, "runner")
	line, _ := function.reads(t, "held")
	function.End(syscall.SIGKILL)
	f.wantRunLine("n1", 3, "token="+strings.TrimPrefix(line, "held ")+" ")

	f.finishes(t, f.run("n1", "true", "--min-hold", "1h"), f.procs["n1"], 0)
	f.wantRunLine("n1", 4, " hold=")
	f.run("n2", "true", "--wait", "0").ends(t)
	f.wantRunLine("n2", 4, "result=skipped")
}

// parseToken returns the number at the end of a line.
func parseToken(t *testing.T, line string) uint64 {
	t.Helper()
	token, err := strconv.ParseUint(line[strings.LastIndexByte(line, ' ')+1:], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return token
}
