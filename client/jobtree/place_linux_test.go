//go:build e2e

package jobtree

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func (r *rig) cgroupOf(p Process) cgroup {
	r.t.Helper()
	c, err := cgroupOf(p)
	must(r.t, err)
	return c
}

func wantRemoved(t *testing.T, c cgroup) {
	t.Helper()
	if _, err := os.Stat(string(c)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s is left: %v", c, err)
	}
}

// No survey has seen the worker with its parent, and it has no session, stream, descriptor or variable of the job.
func TestSurvey_DetachedWorkerIsAMember(t *testing.T) {
	r := newRig(t, true)
	tree := r.start("setsid -f env -i " + sleeper("worker") + " <&- >&- 2>&-")
	worker := r.process("worker")
	awaitExit(t, []Process{tree.Root})
	if !r.includes(tree, worker) {
		t.Error("it is not included")
	}
	r.wantMembers(tree, worker)
	must(t, tree.KillAndWait())
	if worker.Alive() {
		t.Error("it has survived")
	}
}

// As under "su -".
func TestSurvey_FollowsAChildOutOfTheCgroup(t *testing.T) {
	r := newRig(t, true)
	tree := r.start(sleeper("child") + " & wait")
	child := r.process("child")
	must(t, r.cgroupOf(r.self).take(child))
	r.wantMembers(tree, tree.Root, child)
	end(t, tree.Root)
	r.wantMembers(tree, child)
}

func TestKillAndWait_OutrunsForks(t *testing.T) {
	r := newRig(t, true)
	tree := r.start("exec 3>held; i=0; while [ $((i += 1)) -lt 300 ]; do (sleep 1000 &); done")
	proctest.Eventually(t, func() string {
		if len(tree.Survey().Members) < 10 {
			return "it does not fork yet"
		}
		return ""
	})
	must(t, tree.KillAndWait())
	if left := holders(Descriptor{Suffix: filepath.Join(r.work, "held")}); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

func TestPlace_MovesARunningCommandUntilUnplace(t *testing.T) {
	r := newRig(t, true)
	tree := &Tree{Root: r.run(sleeper("child")+" & wait", nil)}
	child, home := r.process("child"), r.cgroupOf(r.self)
	id := r.place(tree, Placement{Owner: r.self, UID: os.Geteuid()})
	c, seen, other := home.child(jobPrefix+id), Tree{Root: tree.Root}, Tree{Root: tree.Root}
	seen.FindCgroup(r.self, id)
	other.FindCgroup(r.self, "other")
	if !tree.IsRootInside() || r.cgroupOf(child) != c || r.cgroupOf(r.self) != home || seen.Cgroup != string(c) || other.Cgroup != "" {
		t.Errorf("want %s: %+v; the child is in %s; the owner finds %q and %q", c, tree, r.cgroupOf(child), seen.Cgroup, other.Cgroup)
	}

	nested := &Tree{Root: child}
	r.place(nested, Placement{Owner: child, UID: os.Geteuid()})
	if err := tree.Unplace(); err == nil || !nested.IsRootInside() {
		t.Errorf("with a job below it: %v", err)
	}
	must(t, nested.Unplace())
	must(t, c.child("made by the job").makeFor(os.Geteuid()))
	must(t, tree.Unplace())
	wantRemoved(t, c)
	if tree.IsRootInside() || r.cgroupOf(tree.Root) != home || r.cgroupOf(child) != home {
		t.Errorf("the processes are in %s and %s", r.cgroupOf(tree.Root), r.cgroupOf(child))
	}
}

// The application has a child before the command and one after it. The command leaves an orphan before it is moved.
func TestGather_TakesTheOrphansOfTheCommandAndNoOtherChild(t *testing.T) {
	r, tree := newRig(t, true), &Tree{}
	app := r.run("until [ -e go ]; do sleep 0.01; done; "+sleeper("older")+" & sleep 0.02; (("+sleeper("orphan")+" &); exec "+sleeper("command")+") & "+
		sleeper("younger")+" & wait", nil)
	r.place(tree, Placement{Owner: app, UID: os.Geteuid(), StartsOutside: true})
	must(t, os.WriteFile(filepath.Join(r.work, "go"), nil, 0o600))
	older, orphan, younger := r.process("older"), r.process("orphan"), r.process("younger")
	must(t, tree.Started(app, r.process("command").PID))
	must(t, tree.Gather(app))
	r.wantMembers(tree, tree.Root, orphan)
	if home := cgroup(tree.Cgroup).parent(); r.cgroupOf(older) != home || r.cgroupOf(younger) != home || !tree.IsRootInside() {
		t.Errorf("the other children are in %s and %s, the command in %s", r.cgroupOf(older), r.cgroupOf(younger), r.cgroupOf(tree.Root))
	}
}

func TestPlace_CreatesNothingThatIsNotRecorded(t *testing.T) {
	r, tree := newRig(t, true), &Tree{Root: startSleep(t)}
	r.place(&Tree{}, Placement{Owner: r.self, UID: os.Geteuid()})
	err := tree.Place(Placement{ID: rand.Text(), Owner: r.self, Record: func() error { return os.ErrClosed }})
	if !errors.Is(err, os.ErrClosed) || tree.Cgroup == "" {
		t.Errorf("%+v, %v", tree, err)
	}
	wantRemoved(t, cgroup(tree.Cgroup))
}

func TestPlace_GivesAnotherUserACgroupUntilItsLastJob(t *testing.T) {
	if os.Geteuid() != 0 {
		proctest.Missing(t, "root, to give a cgroup to another user")
	}
	const nobody = 65534
	r, owner, first, second := newRig(t, true), startSleep(t), &Tree{}, &Tree{}
	r.place(first, Placement{Owner: owner, UID: nobody, StartsInside: true})
	r.place(second, Placement{Owner: owner, UID: nobody, StartsInside: true})
	app, job := r.cgroupOf(owner), cgroup(second.Cgroup)
	must(t, first.Unplace())
	if job.parent() != app || r.cgroupOf(owner) != app || !ownedBy(app.file("cgroup.procs"), nobody) || !ownedBy(job.file("cgroup.procs"), nobody) {
		t.Errorf("the user cannot start a process from %s in %s", r.cgroupOf(owner), job)
	}
	must(t, second.Unplace())
	wantRemoved(t, app)
}

func TestMoveAside_LeavesTheFateOfTheCgroup(t *testing.T) {
	r, slice := newRig(t, true), &Tree{}
	r.place(slice, Placement{Owner: r.self, UID: os.Geteuid()})
	unit, guard := cgroup(slice.Cgroup).child("unit"), startSleep(t)
	must(t, unit.makeFor(os.Geteuid()))
	for range 2 { // the second guard finds the cgroup of the first
		must(t, unit.take(guard))
		must(t, MoveAside(guard, "aside"))
		if got := r.cgroupOf(guard); got != unit.parent().child("aside") {
			t.Errorf("it is in %s", got)
		}
	}
}

func TestParentOf_NotFromAnotherCgroup(t *testing.T) {
	r, tree := newRig(t, true), &Tree{Root: startSleep(t)}
	r.place(tree, Placement{Owner: tree.Root, UID: os.Geteuid()})
	_, err := ParentOf(tree.Root, os.Getuid()) // the cgroup of a job does not count
	must(t, err)
	foreign := cgroup(tree.Cgroup).child("service")
	must(t, foreign.makeFor(os.Getuid()))
	must(t, foreign.take(tree.Root))
	wantNoParent(t, tree.Root, os.Getuid(), "another cgroup")
}
