package jobtree

import (
	"os"
	"slices"
	"testing"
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

func TestCgroup_UnreadableIsPopulated(t *testing.T) {
	c := cgroup(t.TempDir())
	if c.populated() {
		t.Error("a removed cgroup is populated")
	}
	if err := os.Mkdir(c.file("cgroup.events"), 0o700); err != nil || !c.populated() {
		t.Errorf("an unreadable cgroup is empty: %v", err)
	}
}

func TestBorrow_OnlyALimitedCgroupThatHasNothingElse(t *testing.T) {
	r := newRig(t, false)
	parent := r.run(sleeper("root")+" & exec "+sleeper("parent"), nil)
	shell := r.run(sleeper("child")+" & wait", nil)
	root, _, child := r.process("root"), r.process("parent"), r.process("child")
	memory := map[string]string{"memory.max": "1048576\n"}
	for name, x := range map[string]struct {
		limits map[string]string
		// inside begins with the command.
		inside  []Process
		borrows bool
	}{
		"memory.max":               {memory, []Process{root}, true},
		"memory.high":              {map[string]string{"memory.high": "1048576\n"}, []Process{root}, true},
		"cpu.max":                  {map[string]string{"cpu.max": "50000 100000\n"}, []Process{root}, true},
		"no limit":                 {map[string]string{"memory.max": "max\n", "cpu.max": "max 100000\n"}, []Process{root}, false},
		"no controller":            {nil, []Process{root}, false},
		"parent with its binary":   {memory, []Process{root, parent}, true},
		"parent with another":      {memory, []Process{child, shell}, false},
		"another process":          {memory, []Process{root, child}, false},
		"a process that is hidden": {memory, []Process{root, {}}, false},
	} {
		tree := &Tree{Root: x.inside[0]}
		if got := tree.borrow(fakeCgroup(t, x.limits, x.inside...)); got != x.borrows || (tree.Cgroup != "") != got {
			t.Errorf("%s: %v, %+v", name, got, tree)
		}
		r.wantMembers(tree, tree.Root)
	}
}

func TestBorrow_EndsWithThatStartOfTheUnit(t *testing.T) {
	r, tree, worker := newRig(t, false), &Tree{Root: startSleep(t)}, startSleep(t)
	unit := fakeCgroup(t, map[string]string{"memory.max": "1048576\n"}, tree.Root)
	if !tree.borrow(unit) {
		t.Fatal("not borrowed")
	}
	must(t, os.Rename(fakeCgroup(t, nil, tree.Root, worker).file("cgroup.procs"), unit.file("cgroup.procs")))
	r.wantMembers(tree, tree.Root, worker)

	end(t, tree.Root)
	next := fakeCgroup(t, nil, worker)
	must(t, os.RemoveAll(string(unit)))
	must(t, os.Rename(string(next), string(unit)))
	r.wantMembers(tree)
	must(t, tree.Unplace())
	if _, err := os.Stat(string(unit)); err != nil {
		t.Errorf("the cgroup of the unit: %v", err)
	}
}

// The parent of the command adopts its orphans if it is the init of a container.
func TestIncludes_AnOrphanOfTheParentInABorrowedCgroup(t *testing.T) {
	root, orphan, parent := Process{PID: 2}, Process{PID: 3}, Process{PID: 1}
	c := fakeCgroup(t, nil)
	tree := Tree{Root: root, Cgroup: string(c), Borrowed: c.inode(&gaps{}), Strangers: []Process{parent}}
	if !tree.Includes(Lineage{c, []Process{orphan, parent}}) || tree.Includes(Lineage{c, []Process{parent}}) {
		t.Error("want the orphan, and not the parent")
	}
}
