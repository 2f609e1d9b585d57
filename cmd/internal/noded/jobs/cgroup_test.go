//go:build e2e

package jobs

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/proctest"
)

func TestCgroup_IsReservedSharedAndRemoved(t *testing.T) {
	withRig(t, func(r *rig) {
		cmd := exec.Command("sh", "-c", "sleep 600 & echo $!; wait")
		out, err := cmd.StdoutPipe()
		r.must(errors.Join(err, cmd.Start()))
		var pid int
		_, err = fmt.Fscanln(out, &pid)
		child, findErr := proc.Find(pid, 0)
		owner := child.InJob()
		defer func() { _, _ = owner.Signal(kill), cmd.Wait() }()
		r.must(errors.Join(err, findErr))
		cgroups := func() string {
			text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
			r.must(err)
			return string(text)
		}
		home := cgroups()
		r.table.Cgroups = CgroupsOptional
		for _, kind := range []Kind{Exec, Parent} {
			r.must(r.table.Reserve(request("a", kind, owner, joblife.Terms{})))
			reserved := cgroups()
			if reserved == home {
				r.table.Forget("a")
				proctest.Missing(r.t, "a writable cgroup2")
			}
			id := r.add("a", kind, owner, lease)
			dir := r.table.claims[id].job.tree.Cgroup
			if kind == Parent {
				r.add("b", kind, owner, lease)
			}
			r.must(r.table.Drop(id, owner))
			if kind == Parent {
				r.table.Forget("a")
				r.tend()
			}
			if got := cgroups(); got != reserved {
				r.t.Errorf("kind %d: the process has moved from %s to %s", kind, reserved, got)
			}
			r.table.Release("b", false)
			r.table.Forget("a")
			r.tend()
			if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) || cgroups() != home {
				r.t.Errorf("kind %d: afterwards the process is in %s, and the cgroup: %v", kind, cgroups(), err)
			}
			r.wantNothingLeft()
		}
	})
}
