package jobtree

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// A process that only its parent has tied to the job outlives that, and the node daemon restarts.
func TestSurvey_OrphanDoesNotEscape(t *testing.T) {
	inBothModes(t, func(r *rig) {
		before := r.start("setsid env -i " + sleeper("p") + " & wait")
		p := r.process("p")
		r.wantMembers(before, before.Root, p)
		end(r.t, before.Root)
		stored, err := json.Marshal(before)
		must(r.t, err)
		tree := &Tree{}
		must(r.t, json.Unmarshal(stored, tree))
		r.wantMembers(tree, p)

		must(r.t, p.Signal(syscall.SIGSTOP))
		proctest.Eventually(r.t, func() string {
			if s := tree.Survey(); !slices.Equal(s.Stopped, []Process{p}) || !s.Has(p) {
				return "it is no stopped member"
			}
			return ""
		})
		tree.KillOnce()
		r.wantMembers(tree)
	})
}

func TestKillAndWait_SparesWhatIsNoMember(t *testing.T) {
	for _, only := range []bool{false, true} {
		inBothModes(t, func(r *rig) {
			tree := r.start(sleeper("child") + " & wait")
			child, other := r.process("child"), startSleep(r.t)
			tree.Only = only
			if !r.includes(tree, tree.Root) || r.includes(tree, child) == only || r.includes(tree, other) || r.includes(tree, r.self) {
				r.t.Errorf("only the command: %v; Includes is wrong", only)
			}
			must(r.t, tree.KillAndWait())
			if tree.Root.Alive() || child.Alive() != only || !other.Alive() {
				r.t.Errorf("only the command: %v; alive: it %v, its child %v, another %v", only, tree.Root.Alive(), child.Alive(), other.Alive())
			}
		})
	}
}

func TestFollow_AddsAProcessWithItsDescendants(t *testing.T) {
	r, tree := newRig(t, false), &Tree{}
	holder := r.run(sleeper("child")+" & wait", nil)
	child := r.process("child")
	tree.Follow(holder, Process{r.self.PID, r.self.Started - 1})
	if !r.includes(tree, child) || r.includes(tree, r.self) {
		t.Errorf("includes the child: %v; a process with a reused PID: %v", r.includes(tree, child), r.includes(tree, r.self))
	}
	r.wantMembers(tree, holder, child)
}

func TestStarted_OnlyAChildOfTheOwner(t *testing.T) {
	self, child := newRig(t, false).self, startSleep(t)
	for owner, want := range map[Process]error{self: nil, child: ErrNotChild, {self.PID, self.Started - 1}: ErrNotChild} {
		var tree Tree
		if err := tree.Started(owner, child.PID); !errors.Is(err, want) || (tree.Root == child) != (want == nil) {
			t.Errorf("child of %v: %v and %v, want %v", owner, tree.Root, err, want)
		}
	}
}

// Such as the tee of a script that has redirected its output before.
func TestBecome_EarlierChildrenAreNoMembers(t *testing.T) {
	inBothModes(t, func(r *rig) {
		cmd := exec.Command("sh", "-c", sleeper("before")+" & read line; "+sleeper("after")+" & wait")
		cmd.Dir = r.work
		input, err := cmd.StdinPipe()
		must(r.t, err)
		shell, before, tree := startChild(r.t, cmd), r.process("before"), &Tree{}
		must(r.t, tree.Become(shell))
		if r.hasCgroups {
			r.place(tree, Placement{Owner: shell, UID: os.Geteuid()})
		}
		must(r.t, input.Close())
		r.wantMembers(tree, shell, r.process("after"))
		must(r.t, tree.KillAndWait())
		if !before.Alive() {
			r.t.Error("the earlier child is killed")
		}
	})
}

func TestIncludes_NoEarlierChildNorItsDescendants(t *testing.T) {
	r, tree := newRig(t, false), &Tree{}
	shell := r.run("("+sleeper("grandchild")+" & exec "+sleeper("child")+") & wait", nil)
	child, grandchild := r.process("child"), r.process("grandchild")
	must(t, tree.Become(shell))
	if !r.includes(tree, shell) || r.includes(tree, child) || r.includes(tree, grandchild) {
		t.Errorf("includes the command %v, its child %v, and that one's %v", r.includes(tree, shell), r.includes(tree, child), r.includes(tree, grandchild))
	}
}

// Processes of another PID namespace are listed as 0.
func TestSurvey_CgroupMustBeEmpty(t *testing.T) {
	for _, x := range []struct {
		events, procs string
		empty         bool
	}{{"populated 0", "", true}, {"populated 1", "0", false}, {"populated 1", "", false}, {"", "", false}} {
		tree := Tree{Cgroup: string(fakeCgroup(t, map[string]string{"cgroup.events": x.events, "cgroup.procs": x.procs}))}
		if s := tree.Survey(); s.IsEmpty() != x.empty {
			t.Errorf("%q with processes %q: %+v", x.events, x.procs, s)
		}
	}
}

func TestKillOnce_KillsTheWholeCgroupOnlyIfAllMustDie(t *testing.T) {
	for _, x := range []struct {
		only, borrowed bool
		written        string
	}{{false, false, "1"}, {true, false, ""}, {false, true, ""}} {
		root := startSleep(t)
		c := fakeCgroup(t, nil, root)
		tree := Tree{Root: root, Only: x.only, Cgroup: string(c)}
		if x.borrowed {
			tree.Borrowed = c.inode(&gaps{})
		}
		tree.KillOnce()
		awaitExit(t, []Process{root})
		if text, err := os.ReadFile(c.file("cgroup.kill")); err != nil || string(text) != x.written {
			t.Errorf("%+v: written %q: %v", x, text, err)
		}
	}
}
