//go:build linux

package jobtree

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

func TestLocate(t *testing.T) {
	const hybrid = "30 1 0:1 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n31 1 0:2 / /sys/fs/cgroup/unified rw shared:4 - cgroup2 cgroup2 rw\n"
	const subtree = `31 1 0:2 /box /my\040cgroups rw - cgroup2 none rw`
	for _, c := range []struct {
		member, mounts string
		want           []cgroup
	}{
		{"1:cpu:/x\n0::/a b/c\n", hybrid, []cgroup{"/sys/fs/cgroup/unified/a b/c"}},
		{"0::/\n", hybrid, []cgroup{"/sys/fs/cgroup/unified"}},
		{"10:cpu:/0::/x\n", hybrid, nil},
		{"0::/../other\n", hybrid, nil},
		{"0::/box/a\n", subtree, []cgroup{"/my cgroups/a"}},
		{"0::/boxer\n", subtree, nil},
	} {
		if got := locate(c.member, c.mounts); !slices.Equal(got, c.want) {
			t.Errorf("%q in %q: %q, want %q", c.member, c.mounts, got, c.want)
		}
	}
}

// rig is a registry whose jobs the test process owns. They all belong to the session "s".
type rig struct {
	*Registry
	t        *testing.T
	self     Process
	work     string
	noCgroup string
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// inBothModes runs a test without cgroups, and in the end-to-end tier with them.
func inBothModes(t *testing.T, test func(*rig)) {
	proctest.Need(t, "setsid")
	for name, noCgroup := range map[string]string{"fallback": "not wanted", "cgroup": ""} {
		t.Run(name, func(t *testing.T) {
			if noCgroup == "" {
				proctest.Long(t)
			}
			r := &rig{t: t, work: t.TempDir(), noCgroup: noCgroup}
			var err error
			r.self, err = Self()
			must(t, err)
			r.open(t.TempDir())
			t.Cleanup(func() {
				r.Signal("s", syscall.SIGKILL)
				r.awaitEmpty()
				r.Close()
			})
			test(r)
		})
	}
}

func (r *rig) open(dir string) {
	var err error
	r.Registry, err = Open(dir, slog.New(slog.DiscardHandler))
	must(r.t, err)
}

// start starts a script as a job, with a file for its output and the lock descriptor as 3.
func (r *rig) start(script string) (*Job, *exec.Cmd) {
	r.t.Helper()
	cmd := exec.Command("sh", "-c", script)
	out, err := os.Create(filepath.Join(r.work, "out"))
	must(r.t, err)
	defer out.Close()
	descriptor, err := os.Create(filepath.Join(r.work, "descriptor"))
	must(r.t, err)
	defer descriptor.Close()
	cmd.Dir, cmd.Stdout, cmd.ExtraFiles = r.work, out, []*os.File{descriptor}

	j := New(r.self, os.Geteuid())
	j.Descriptor, j.Streams = "/descriptor", []string{StreamID(r.self.PID, int(out.Fd()))}
	why, err := r.Add(j, []string{"s"}, 0, r.noCgroup)
	must(r.t, err)
	switch {
	case why != r.noCgroup:
		must(r.t, r.Drop(j.ID, r.self))
		proctest.Missing(r.t, "a writable cgroup2: %s", why)
	case why != "":
		cmd.Env = j.Mark(cmd.Environ())
	default:
		dir, err := j.OpenCgroup()
		must(r.t, err)
		defer dir.Close()
		cmd.SysProcAttr = StartIn(dir, nil)
	}
	must(r.t, cmd.Start())
	must(r.t, r.Started(j.ID, r.self, cmd.Process.Pid))
	r.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return j, cmd
}

// sleeper returns a command that writes its PID to a file, and sleeps.
func sleeper(name string) string {
	return "sh -c 'echo $$ >" + name + ".new; mv " + name + ".new " + name + "; exec sleep 1000'"
}

// process returns a sleeper, which ends with the test.
func (r *rig) process(name string) (p Process) {
	r.t.Helper()
	proctest.Eventually(r.t, func() string {
		text, _ := os.ReadFile(filepath.Join(r.work, name))
		pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
		s, _ := readStat(pid)
		if p = s.Process; s.Name != "sleep" {
			return name + " does not sleep"
		}
		return ""
	})
	r.t.Cleanup(func() { _ = p.Signal(syscall.SIGKILL) })
	return p
}

func (r *rig) wantKeepers(want ...Process) {
	r.t.Helper()
	proctest.Eventually(r.t, func() string {
		got, done := r.Keepers("s")
		if done && len(want) > 0 {
			r.t.Fatalf("the job is done, although %v keep its lock", want)
		}
		missing := slices.ContainsFunc(want, func(p Process) bool {
			return !slices.ContainsFunc(got, func(k Named) bool { return k.Process == p })
		})
		if missing || len(got) != len(want) || done != (len(want) == 0) {
			return strconv.Itoa(len(got)) + " keepers, which are not those wanted"
		}
		return ""
	})
}

func (r *rig) awaitEmpty() {
	r.t.Helper()
	proctest.Eventually(r.t, func() string {
		if r.Has("s") {
			return "a job is left"
		}
		return ""
	})
}

// TestKeepers_OnlyARealDaemonIsFree: each other process lacks one mark of a daemon.
func TestKeepers_OnlyARealDaemonIsFree(t *testing.T) {
	for name, start := range map[string]string{
		"session":    sleeper("p") + " >/dev/null 3>&- &",
		"stream":     "setsid -f " + sleeper("p") + " 3>&-",
		"descriptor": "setsid -f " + sleeper("p") + " >/dev/null",
	} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(r *rig) {
				j, cmd := r.start("setsid -f " + sleeper("daemon") + " >/dev/null 3>&-; " + start)
				must(r.t, cmd.Wait())
				p, daemon := r.process("p"), r.process("daemon")
				must(r.t, os.Rename(filepath.Join(r.work, "out"), filepath.Join(r.work, "out.1")))
				r.wantKeepers(p)
				must(r.t, r.Kill(j.ID, r.self))
				r.awaitEmpty()
				if p.Alive() || !daemon.Alive() {
					r.t.Errorf("after the kill: keeper alive %v, daemon alive %v", p.Alive(), daemon.Alive())
				}
				if _, err := os.Stat(j.Cgroup); err == nil {
					r.t.Errorf("%s is left", j.Cgroup)
				}
			})
		})
	}
}

// TestSignal_OrphanDoesNotEscape: a process that only its parent ties to the job ignores SIGTERM, and the node daemon restarts.
func TestSignal_OrphanDoesNotEscape(t *testing.T) {
	inBothModes(t, func(r *rig) {
		_, cmd := r.start(`(trap "" TERM; exec setsid env -i ` + sleeper("p") + " >/dev/null 3>&-) & wait")
		p := r.process("p")
		r.Signal("s", syscall.SIGTERM)
		_ = cmd.Wait() // it is killed
		r.Close()
		r.open(r.dir)
		r.wantKeepers(p)
		_ = p.Signal(syscall.SIGSTOP)
		r.wantKeepers(p)
		r.Signal("s", syscall.SIGKILL)
		r.wantKeepers()
	})
}

// TestKill_OutrunsForks, with a daemon in the cgroup that rules out cgroup.kill.
func TestKill_OutrunsForks(t *testing.T) {
	inBothModes(t, func(r *rig) {
		j, cmd := r.start("setsid -f " + sleeper("daemon") + " >/dev/null 3>&-; i=0; while [ $((i += 1)) -lt 300 ]; do (sleep 1000 &); done")
		daemon := r.process("daemon")
		proctest.Eventually(r.t, func() string {
			if keepers, _ := r.Keepers("s"); len(keepers) < 10 || slices.ContainsFunc(keepers, func(k Named) bool { return k.Process == daemon }) {
				return "it does not fork yet"
			}
			return ""
		})
		must(r.t, r.Kill(j.ID, r.self))
		_ = cmd.Wait() // it is killed
		r.awaitEmpty()
		if left := Holders(filepath.Join(r.work, "descriptor"), os.Geteuid(), 0); len(left) > 0 || !daemon.Alive() {
			r.t.Errorf("left: %v; daemon alive: %v", left, daemon.Alive())
		}
	})
}

func TestRegistry_OnlyTheOwnerControlsAJob(t *testing.T) {
	inBothModes(t, func(r *rig) {
		j, _ := r.start("exec " + sleeper("p"))
		p := r.process("p")
		reused := Process{r.self.PID, r.self.Started + 1}
		for _, err := range []error{r.Kill(j.ID, reused), r.Drop(j.ID, p), r.Started(j.ID, p, p.PID), r.Kill("../"+j.ID, r.self)} {
			if !errors.Is(err, ErrUnknown) {
				r.t.Errorf("%v, want %v", err, ErrUnknown)
			}
		}
		other := New(r.self, os.Geteuid())
		_, err := r.Add(other, []string{"s"}, 0, "not wanted")
		must(r.t, err)
		if err := r.Started(other.ID, r.self, os.Getppid()); !errors.Is(err, ErrNotChild) {
			r.t.Errorf("a process that is no child: %v", err)
		}
		must(r.t, r.Drop(other.ID, r.self))
		r.wantKeepers(p)
		must(r.t, r.Kill(j.ID, r.self))
		r.wantKeepers()
	})
}

// TestBecome_EarlierChildrenAreNoMembers, such as the tee of a script that has redirected its output before.
func TestBecome_EarlierChildrenAreNoMembers(t *testing.T) {
	r := &rig{t: t, work: t.TempDir()}
	cmd := exec.Command("sh", "-c", sleeper("before")+" & read line; "+sleeper("after")+" & wait")
	cmd.Dir = r.work
	input, err := cmd.StdinPipe()
	must(t, err)
	proctest.Start(t, cmd)
	r.process("before")
	shell, _ := readStat(cmd.Process.Pid)
	j := New(shell.Process, os.Geteuid())
	must(t, j.Become())
	must(t, input.Close())
	after := r.process("after")
	got, _ := j.Keepers()
	if len(got) != 2 || !slices.Contains(got, shell.Named) || !slices.Contains(got, Named{after, "sleep"}) {
		t.Errorf("keepers: %v, want the shell and %v", got, after)
	}
}

// TestKeepers_OrphanDuringExec: only its environment identifies it, and that cannot be read while a binary is loaded.
func TestKeepers_OrphanDuringExec(t *testing.T) {
	self, err := Self()
	must(t, err)
	j := New(self, os.Geteuid())
	const again = `exec sh -c "$0" "$0"`
	cmd := exec.Command("sh", "-c", again, again)
	cmd.Env = j.Mark(cmd.Environ())
	orphan := proctest.Start(t, cmd)
	for i := range proctest.Size(40, 200) {
		unaware := *j
		if _, done := unaware.Keepers(); done {
			t.Fatalf("look %d finds the job done", i)
		}
	}
	orphan.End(syscall.SIGKILL)
	must(t, j.Kill()) // returns when it is done
}

func TestKillOverdue_AtTheDeadline(t *testing.T) {
	inBothModes(t, func(r *rig) {
		r.start("exec " + sleeper("p"))
		p, e := r.process("p"), r.of("s")[0]
		r.with(e, func() { e.Deadline = time.Minute })
		if r.Clean("s"); r.KillOverdue("s", time.Minute-1) || !p.Alive() {
			r.t.Fatal("killed before the deadline")
		}
		if !r.KillOverdue("s", time.Minute) {
			r.t.Fatal("not killed at the deadline")
		}
		r.wantKeepers()
	})
}

// TestKeepers_EachTieSuffices, for a member that has none of the job's files open.
func TestKeepers_EachTieSuffices(t *testing.T) {
	member, _ := readStat(os.Getpid())
	root := stat{Named: Named{Process: Process{PID: -1}}}
	for name, x := range map[string]struct {
		job           Job
		parent, count int
	}{
		"none":             {Job{Root: root.Process, Session: -2}, 0, 1},
		"parent":           {Job{Root: root.Process, Session: -2}, root.PID, 2},
		"session":          {Job{Root: root.Process, Session: member.session}, 0, 2},
		"doomed":           {Job{Root: root.Process, Session: -2, Doomed: []Process{member.Process}}, 0, 2},
		"command not told": {Job{Session: -2}, 0, 2},
	} {
		member.parent = x.parent
		if got := x.job.keepers(members{root.PID: root, member.PID: member}, &gaps{}); len(got) != x.count {
			t.Errorf("%s: keepers %v, want %d", name, got, x.count)
		}
	}
}

// TestKeepers_CgroupMustBeEmpty: processes of another PID namespace are listed as 0.
func TestKeepers_CgroupMustBeEmpty(t *testing.T) {
	for _, x := range []struct {
		events, procs string
		done          bool
	}{{"populated 0", "", true}, {"populated 1", "0", false}, {"populated 1", "", false}, {"", "", false}} {
		j := &Job{Cgroup: t.TempDir()}
		must(t, os.WriteFile(filepath.Join(j.Cgroup, "cgroup.events"), []byte(x.events), 0o600))
		must(t, os.WriteFile(filepath.Join(j.Cgroup, "cgroup.procs"), []byte(x.procs), 0o600))
		if _, done := j.Keepers(); done != x.done {
			t.Errorf("%q with processes %q: done: %v", x.events, x.procs, done)
		}
	}
}
