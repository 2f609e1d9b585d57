package jobtree

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// MountCgroups mounts the cgroup2 file system on a directory, which it creates. That takes no controller from cgroup v1.
func MountCgroups(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.NewSyscallError("mount", syscall.Mount("cgroup2", dir, "cgroup2", syscall.MS_NOSUID|syscall.MS_NODEV|syscall.MS_NOEXEC, ""))
}

// OpenCgroup opens the cgroup that the node daemon has made for a job of owner, the calling process, and sets Cgroup. It fails
// unless the caller can start a process there: containers often forbid clone3, or hide the cgroup.
func (t *Tree) OpenCgroup(owner Process, id string) (*os.File, error) {
	home, err := cgroupOf(owner)
	if err != nil {
		return nil, err
	}
	dir, err := os.Open(home.file(jobPrefix + id))
	if err != nil {
		return nil, err
	}
	// No file has this path, and only execve answers ENOTDIR.
	_, err = syscall.ForkExec(os.DevNull+"/probe", []string{"probe"}, &syscall.ProcAttr{Sys: StartIn(dir, nil)})
	if !errors.Is(err, syscall.ENOTDIR) {
		_ = dir.Close()
		return nil, fmt.Errorf("start a process in %s: %w", dir.Name(), err)
	}
	t.Cgroup = dir.Name()
	return dir, nil
}

// StartIn returns a copy of attr, which may be nil, with which a process starts in an open cgroup.
func StartIn(dir *os.File, attr *syscall.SysProcAttr) *syscall.SysProcAttr {
	var in syscall.SysProcAttr
	if attr != nil {
		in = *attr
	}
	in.UseCgroupFD, in.CgroupFD = true, int(dir.Fd())
	return &in
}

// HasCgroup reports whether attr, which may be nil, chooses a cgroup.
func HasCgroup(attr *syscall.SysProcAttr) bool { return attr != nil && attr.UseCgroupFD }

func ownedBy(path string, uid int) bool {
	var st syscall.Stat_t
	return syscall.Stat(path, &st) == nil && int(st.Uid) == uid
}
