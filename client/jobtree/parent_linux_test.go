package jobtree

import (
	"fmt"
	"log/slog"
	"math"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func wantNoAdoption(t *testing.T, owner Process, uid int, why string) {
	t.Helper()
	if err := New(owner, uid).AdoptParent(); err == nil || !strings.Contains(err.Error(), why) {
		t.Errorf("got %v, want %q", err, why)
	}
}

func TestAdoptParent_OnlyOneThatTheOwnerCouldKill(t *testing.T) {
	older := startSleep(t, nil)
	owner := startSleep(t, nil)
	j := New(owner, os.Getuid())
	must(t, j.AdoptParent())
	if j.Root.PID != os.Getpid() || !slices.Contains(j.Known, older) {
		t.Errorf("%+v", j)
	}
	wantNoAdoption(t, owner, os.Getuid()+1, "another user")
	wantNoAdoption(t, Process{PID: owner.PID, Started: owner.Started + 1}, os.Getuid(), "has exited")
}

func TestAdoptParent_NotFromInsideAContainer(t *testing.T) {
	cmd := exec.Command("sleep", "600")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID}
	if err := cmd.Start(); err != nil {
		proctest.Missing(t, "user namespaces: %v", err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	owner, _ := readStat(cmd.Process.Pid)
	wantNoAdoption(t, owner.Process, 0, "PID namespace")
}

func TestAdoptParent_TakesOnlyTheMarkThatNamesTheParent(t *testing.T) {
	own, inherited := fmt.Sprintf("caller-%d-a", os.Getpid()), fmt.Sprintf("caller-%d-b", os.Getppid())
	for marks, want := range map[string]string{own + ":" + inherited: own, inherited: "", "job": ""} {
		j := New(startSleep(t, []string{Variable + "=" + marks}), os.Getuid())
		must(t, j.AdoptParent())
		if j.ParentMark != want {
			t.Errorf("%s: got %q, want %q", marks, j.ParentMark, want)
		}
	}
}

func TestRegistry_ParentIsReleasedAlone(t *testing.T) {
	r, err := Open(t.TempDir(), slog.New(slog.DiscardHandler))
	must(t, err)
	defer r.Close()
	owner := startSleep(t, nil)
	add := func(prepare func(*Job), noCgroup, want string) {
		t.Helper()
		j := New(owner, os.Getuid())
		prepare(j)
		if why, err := r.Add(j, []string{"s"}, 0, noCgroup); why != want || err != nil {
			t.Fatalf("%q, %v, want %q", why, err, want)
		}
	}
	adopt := func(j *Job) { must(t, j.AdoptParent()) }
	add(adopt, "no cgroups", "no cgroups")
	add(func(*Job) {}, "no cgroups", "no cgroups")
	add(func(j *Job) { j.Only = true; _ = j.Become() }, "", "")
	if slices.ContainsFunc(r.of("s"), func(e *entry) bool { return e.Cgroup != "" }) {
		t.Error("a job has a cgroup")
	}
	r.ReleaseParent("s")
	if r.HasParent("s") || len(r.of("s")) != 2 {
		t.Errorf("%d jobs are left", len(r.of("s")))
	}

	// No cgroup can be made for an owner that does not exist, which shows that it was tried.
	gone := New(Process{PID: math.MaxInt32}, os.Getuid())
	if why, err := r.Add(gone, []string{"other"}, 0, ""); why == "" || err != nil {
		t.Errorf("%q, %v", why, err)
	}
}

func TestAdoptParent_NotInit(t *testing.T) {
	if os.Getpid() == 1 {
		must(t, syscall.Mount("proc", "/proc", "proc", 0, ""))
		wantNoAdoption(t, startSleep(t, nil), 0, "is init")
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
	}
	out, err := cmd.CombinedOutput()
	if cmd.Process == nil || strings.Contains(string(out), syscall.EPERM.Error()) {
		proctest.Missing(t, "user namespaces: %v", err)
	}
	if err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

func TestAdoptParent_NotFromAnotherCgroup(t *testing.T) {
	proctest.Long(t)
	r, err := Open(t.TempDir(), slog.New(slog.DiscardHandler))
	must(t, err)
	defer r.Close()
	owner := startSleep(t, nil)
	j := New(owner, os.Getuid())
	_ = j.Become()
	if why, err := r.Add(j, []string{"s"}, 0, ""); why != "" || err != nil {
		proctest.Missing(t, "a writable cgroup2: %s, %v", why, err)
	}
	must(t, New(owner, os.Getuid()).AdoptParent()) // the cgroup of a job does not count

	foreign := cgroup(r.of("s")[0].Cgroup).child("service")
	must(t, foreign.makeFor(os.Getuid()))
	must(t, foreign.take(owner))
	wantNoAdoption(t, owner, os.Getuid(), "another cgroup")
	must(t, foreign.parent().take(owner))
	must(t, r.Drop(j.ID, owner))
}
