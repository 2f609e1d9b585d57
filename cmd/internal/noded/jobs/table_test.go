package jobs

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/names"
)

const term, cont, kill = syscall.SIGTERM, syscall.SIGCONT, syscall.SIGKILL

var lease = joblife.Terms{Term: 8 * time.Second, Kill: 10 * time.Second}

// rig is a table and its Kernel. That has real processes, which get no signal but SIGKILL, and the clock of the bubble.
type rig struct {
	proc.Linux
	table *Table
	t     *testing.T
	dir   string
	boot  time.Time
	// guards counts the running ones, whose PIDs are negative.
	guards atomic.Int32

	mu      sync.Mutex
	silence time.Duration
	sent    map[jobtree.Process][]syscall.Signal
	surveys int
	kills   []Kill
	// beforeSurvey may block it, or let it fail.
	beforeSurvey func(*jobtree.Tree) error
	// stopGuard has a function for each guard that was started. nextHangs: the next one answers only once.
	stopGuard []func()
	nextHangs bool
}

func (r *rig) with(do func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	do()
}

func (r *rig) Uptime() time.Duration { return time.Since(r.boot) }

func (r *rig) Silence(string) (session uint64, silence time.Duration, known bool) {
	r.with(func() { silence = r.silence })
	return 7, silence, true
}

func (r *rig) Signal(p jobtree.Process, signal syscall.Signal) (err error) {
	r.with(func() {
		if r.sent[p] = append(r.sent[p], signal); p.PID < 0 {
			r.stopGuard[-p.PID-1]()
		} else if signal == kill {
			err = p.Signal(kill)
		}
	})
	return err
}

func (r *rig) Survey(tree *jobtree.Tree) jobtree.Survey {
	r.with(func() { r.surveys++ })
	if r.beforeSurvey != nil {
		if err := r.beforeSurvey(tree); err != nil {
			return jobtree.Survey{Err: err}
		}
	}
	return tree.Survey()
}

// withRig runs a test whose table does nothing by itself.
func withRig(t *testing.T, test func(*rig)) {
	dir := proctest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, dir: dir, boot: time.Now().Add(-time.Hour), sent: map[jobtree.Process][]syscall.Signal{}}
		for _, folder := range []string{Dir, names.FamilyDir, names.MarkDir} {
			r.must(os.Mkdir(filepath.Join(dir, folder), 0o700))
		}
		r.must(r.restart())
		defer func() { r.table.Close() }()
		test(r)
	})
}

// restart replaces the table with one that has only its files.
func (r *rig) restart() error {
	if r.table != nil {
		r.table.Close()
	}
	next, err := Open(Config{
		RunDir: r.dir, Kernel: r, Log: slog.New(slog.DiscardHandler), Cgroups: CgroupsOff, Recall: func(*Claim) bool { return true },
		Announce: func(k Kill) func() { return func() { r.with(func() { r.kills = append(r.kills, k) }) } },
	})
	if err == nil {
		r.table = next
		next.stop()
		synctest.Wait()
	}
	return err
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) sleeper() jobtree.Process { return testbed.StartSleeper(r.t).ID.InJob() }

func (r *rig) self() jobtree.Process {
	self, err := jobtree.Self()
	r.must(err)
	return self
}

func (r *rig) end(p jobtree.Process) {
	r.must(p.Signal(kill))
	testbed.AwaitKernel(r.t, "the exit", func() bool { return !p.Alive() })
}

func request(login string, kind Kind, owner jobtree.Process, terms joblife.Terms) Request {
	return Request{Kind: kind, Claim: Claim{Logins: []string{login}, Session: 7, Owner: owner, UID: os.Getuid(), Terms: terms}}
}

func (r *rig) add(login string, kind Kind, owner jobtree.Process, terms joblife.Terms) (id string) {
	r.t.Helper()
	added, err := r.table.Add(request(login, kind, owner, terms))
	r.must(errors.Join(err, proc.CreateMark(r.dir, login, os.Getuid())))
	return added.ID
}

// addCommand adds a job of this process, and starts it.
func (r *rig) addCommand(login string, terms joblife.Terms) (id string, command jobtree.Process) {
	id, command = r.add(login, Child, r.self(), terms), r.sleeper()
	r.must(r.table.Started(id, r.self(), command.PID))
	return id, command
}

// giveCgroup puts a job in an ordinary directory, so the test sees what is written. The result returns the content of cgroup.kill.
func (r *rig) giveCgroup(id string, members ...jobtree.Process) (written func() string) {
	j, dir, procs := r.table.claims[id].job, r.t.TempDir(), ""
	for _, p := range members {
		procs += fmt.Sprintln(p.PID)
	}
	for name, text := range map[string]string{"cgroup.events": "populated 1", "cgroup.procs": procs, "cgroup.kill": ""} {
		r.must(os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	j.tree.Cgroup = dir
	r.must(r.table.save(j))
	return func() string {
		text, err := os.ReadFile(filepath.Join(dir, "cgroup.kill"))
		r.must(err)
		return string(text)
	}
}

func (r *rig) setSilence(silence time.Duration) { r.with(func() { r.silence = silence }) }

// enforce lets the daemon act on a silence.
func (r *rig) enforce(silence time.Duration) {
	r.setSilence(silence)
	time.Sleep(time.Millisecond)
	r.table.Enforce()
	synctest.Wait()
}

// tend gives each job its turn.
func (r *rig) tend() {
	time.Sleep(maxRest)
	r.table.tendAll(r.t.Context())
}

// wantSent checks all signals that a process has had. Only SIGKILL may be repeated.
func (r *rig) wantSent(what string, p jobtree.Process, want ...syscall.Signal) {
	r.t.Helper()
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	if got := slices.CompactFunc(slices.Clone(r.sent[p]), func(a, b syscall.Signal) bool { return a == b && a == kill }); !slices.Equal(got, want) {
		r.t.Errorf("%s has had %v, want %v", what, r.sent[p], want)
	}
}

func (r *rig) wantKeepers(login string, want ...jobtree.Process) {
	r.t.Helper()
	keepers, done := r.table.Keepers(login)
	if got := (jobtree.Survey{Members: keepers}).Processes(); !slices.Equal(got, want) || done != (len(want) == 0) {
		r.t.Errorf("the keepers of %s are %v, done: %v; want %v", login, got, done, want)
	}
}

func (r *rig) wantNothingLeft() {
	r.t.Helper()
	files, err := os.ReadDir(filepath.Join(r.dir, Dir))
	t := r.table
	if left := len(t.jobs) + len(t.claims) + len(t.byLogin) + len(t.reserved) + len(t.warned) + len(t.told); err != nil || len(files)+left > 0 {
		r.t.Errorf("%d entries and the files %v are left: %v", left, files, err)
	}
}

func TestHasWork_FromBeforeTheStartUntilTheLastExit(t *testing.T) {
	withRig(t, func(r *rig) {
		want := func(when string, runs, leased bool) {
			r.t.Helper()
			if r.table.HasWork(func(*Claim) bool { return true }) != runs || r.table.HasWork((*Claim).IsLeased) != leased {
				r.t.Errorf("%s: want work: %v, with a lease: %v", when, runs, leased)
			}
		}
		plain := r.add("s", Child, r.self(), joblife.Terms{})
		want("before the start", true, false)
		command, owner := r.sleeper(), r.sleeper()
		r.must(r.table.Started(plain, r.self(), command.PID))
		want("after the start", true, false)
		r.add("s", Child, owner, lease)
		want("with a lease", true, true)
		if got := r.table.Usage()[jobtree.User{UID: os.Getuid()}]; got != (Usage{Jobs: 2, Leased: 1}) {
			r.t.Errorf("the user has %+v", got)
		}
		r.end(owner)
		want("after the owner's exit", true, false)
		r.end(command)
		want("after the command's exit", false, false)
		r.table.Forget("s")
		r.wantNothingLeft()
	})
}

func TestTend_FollowsAChildBeyondItsParentAndARestart(t *testing.T) {
	withRig(t, func(r *rig) {
		id, cmd := r.add("s", Child, r.self(), joblife.Terms{}), exec.Command("sh", "-c", "setsid env -i sleep 600 >/dev/null & echo $!; wait")
		out, err := cmd.StdoutPipe()
		r.must(errors.Join(err, cmd.Start()))
		var pid int
		_, err = fmt.Fscanln(out, &pid)
		child, findErr := proc.Find(pid, 0)
		defer r.end(child.InJob())
		r.must(errors.Join(err, findErr, r.table.Started(id, r.self(), cmd.Process.Pid)))
		r.must(r.restart())
		r.tend()
		_, _ = cmd.Process.Kill(), cmd.Wait()
		r.must(r.restart())
		r.wantKeepers("s", child.InJob())
	})
}

func TestKill_ReachesWhatStartsLater(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		withRig(t, func(r *rig) {
			id := r.add("s", Child, r.self(), joblife.Terms{})
			r.must(r.table.Act(id, r.self(), joblife.Order{Phase: joblife.Killed}))
			r.must(r.table.Act(id, r.self(), joblife.Order{Phase: joblife.Warned})) // does not revoke the kill
			if restarts {
				r.must(r.restart())
			}
			late := r.sleeper()
			r.must(r.table.Started(id, r.self(), late.PID))
			r.enforce(0)
			r.wantSent("the command", late, kill)
		})
	}
}

func TestKill_SparesAJobThatWasDroppedMeanwhile(t *testing.T) {
	withRig(t, func(r *rig) {
		owner := r.sleeper()
		id := r.add("s", Exec, owner, lease)
		j := r.table.jobs[id]
		r.must(r.table.Drop(id, owner))
		r.setSilence(time.Hour)
		r.table.act(j)
		r.wantSent("the program", owner)
		r.wantNothingLeft()
	})
}

func TestKill_TakesTheWholeCgroupOnlyIfAllMustDie(t *testing.T) {
	for _, c := range []struct {
		silence time.Duration
		only    bool
		written string
		other   []syscall.Signal
	}{{lease.Kill, false, "1", []syscall.Signal{kill}}, {lease.Term, false, "", []syscall.Signal{term, cont}}, {lease.Kill, true, "", nil}} {
		withRig(t, func(r *rig) {
			id, command := r.addCommand("s", lease)
			orphan := r.sleeper()
			r.table.jobs[id].tree.Only = c.only
			written := r.giveCgroup(id, command, orphan)
			r.enforce(c.silence)
			r.wantSent("an orphan", orphan, c.other...)
			if written() != c.written || len(r.kills) != 1 || r.kills[0].Processes[0] != command || slices.Contains(r.kills[0].Processes, orphan) == c.only {
				r.t.Errorf("%+v: written %q, announced %+v", c, written(), r.kills)
			}
		})
	}
}

func TestKill_WaitsForNoBlockedSurvey(t *testing.T) {
	withRig(t, func(r *rig) {
		id, blocked := r.addCommand("s", lease)
		_, other := r.addCommand("other", lease)
		written, unblock := r.giveCgroup(id, blocked), make(chan struct{})
		defer close(unblock)
		r.beforeSurvey = func(tree *jobtree.Tree) error {
			if tree.Root == blocked {
				<-unblock
			}
			return nil
		}
		r.enforce(lease.Kill)
		r.wantSent("another job", other, kill)
		time.Sleep(blockedPatience)
		r.enforce(lease.Kill)
		if r.wantSent("the blocked job", blocked, kill); written() != "1" {
			r.t.Error("its cgroup is not killed")
		}
	})
}

func TestFailedSurvey_EndsNoJobAndPreventsNoKill(t *testing.T) {
	withRig(t, func(r *rig) {
		_, command := r.addCommand("s", lease)
		r.beforeSurvey = func(*jobtree.Tree) error { return syscall.EMFILE }
		r.table.Forget("s")
		r.tend()
		if _, done := r.table.Keepers("s"); done {
			r.t.Error("the job is over")
		}
		r.enforce(lease.Kill)
		if r.wantSent("the command", command, kill); len(r.kills) != 1 {
			r.t.Errorf("announced: %+v", r.kills)
		}
	})
}

func TestProgram_IsOneJobForAllItsLocks(t *testing.T) {
	const locks = 100
	withRig(t, func(r *rig) {
		program := r.sleeper()
		for i := range locks {
			r.add(fmt.Sprint(i), Program, program, lease)
		}
		r.must(r.restart())
		r.tend()
		r.enforce(lease.Term - 1)
		r.enforce(lease.Term)
		r.enforce(lease.Term)
		if r.surveys != 2 || len(r.kills) != 1 || len(r.kills[0].Causes) != locks {
			r.t.Errorf("%d surveys and %d announcements, want one survey in turn and one for the signal", r.surveys, len(r.kills))
		}
		for i := range locks { // its handler releases them in time
			r.wantKeepers(fmt.Sprint(i), program)
			r.table.Release(fmt.Sprint(i), false)
			r.wantKeepers(fmt.Sprint(i))
		}
		r.tend()
		r.enforce(lease.Kill)
		r.wantSent("the program", program, term, cont)
		r.wantNothingLeft()
	})
}

// No cgroup can be made for an owner that does not exist.
func TestAdd_NeedsACgroupExceptInADevelopmentCluster(t *testing.T) {
	withRig(t, func(r *rig) {
		req := request("s", Child, jobtree.Process{PID: math.MaxInt32}, joblife.Terms{})
		r.table.Cgroups = CgroupsRequired
		if _, err := r.table.Add(req); !errors.Is(err, ErrNoCgroup) || !errors.As(err, &Rejection{}) {
			r.t.Errorf("where it is required: %v", err)
		}
		r.wantNothingLeft()
		r.add("needs none", Program, req.Owner, lease)

		r.table.Cgroups = CgroupsOptional
		proctest.WithoutDescriptors(r.t, func() {
			if added, err := r.table.Add(req); !jobtree.IsTransient(err) || added.NoCgroup != "" || r.table.Has("s") {
				r.t.Errorf("after a failed call: %+v, %v", added, err)
			}
		})
		if added, err := r.table.Add(req); err != nil || added.NoCgroup == "" || !r.table.Has("s") {
			r.t.Errorf("where it is optional: %+v, %v", added, err)
		}
	})
}
