//go:build e2e

package replica

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/proctest"
)

// tracedDir is the environment variable that gives a traced child its directory.
const tracedDir = "REPLICA_TEST_TRACED_DIR"

// traceSyncs runs the calling test again in a child process, with tracedDir set. At each fsync and fdatasync of the child, it holds
// the calling thread and passes a link to the file to synced. That also shows the syncs of bbolt and raft, which have no seam.
func traceSyncs(t *testing.T, dir string, synced func(link string)) {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	output, err := os.Create(filepath.Join(t.TempDir(), "output"))
	must(t, err)
	defer output.Close()

	runtime.LockOSThread() // the tracer is a thread
	defer runtime.UnlockOSThread()
	cmd := exec.Command(self, "-test.run=^"+t.Name()+"$", "-test.timeout=2m")
	cmd.Env = append(os.Environ(), tracedDir+"="+dir, "GOMAXPROCS=1")
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = output, output, &syscall.SysProcAttr{Ptrace: true, Setpgid: true}
	if err = cmd.Start(); errors.Is(err, os.ErrPermission) || errors.Is(err, unix.ENOSYS) {
		proctest.Missing(t, "ptrace is not permitted: %v", err)
	}
	must(t, err)
	defer func() { _, _ = cmd.Process.Kill(), cmd.Process.Release() }()

	for pid, first := cmd.Process.Pid, true; ; {
		var status unix.WaitStatus
		thread, err := unix.Wait4(-pid, &status, unix.WALL, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		must(t, err)
		var deliver syscall.Signal
		switch signal := status.StopSignal(); {
		case !status.Stopped() && thread != pid:
			continue
		case status.ExitStatus() == 0:
			return
		case !status.Stopped():
			text, err := os.ReadFile(output.Name())
			t.Fatalf("the traced process ended with status %#x (%v):\n%s", status, err, text)
		case first:
			first = false
			must(t, unix.PtraceSetOptions(pid, unix.PTRACE_O_TRACESYSGOOD|unix.PTRACE_O_TRACECLONE|unix.PTRACE_O_EXITKILL))
		case signal == unix.SIGTRAP|0x80:
			if fd, ok := entersSync(t, thread); ok {
				synced(fmt.Sprintf("/proc/%d/fd/%d", pid, fd))
			}
		case signal != unix.SIGTRAP && signal != unix.SIGSTOP: // these two announce a new thread
			deliver = signal
		}
		if err := unix.PtraceSyscall(thread, int(deliver)); !errors.Is(err, unix.ESRCH) { // the process is exiting
			must(t, err)
		}
	}
}

// entersSync returns the file descriptor that a stopped thread is about to sync, if it is.
func entersSync(t *testing.T, thread int) (fd uint64, ok bool) {
	var info struct { // the beginning of the kernel's ptrace_syscall_info
		op               uint8
		_                [23]byte
		number, argument uint64
	}
	_, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_GET_SYSCALL_INFO, uintptr(thread), unsafe.Sizeof(info), uintptr(unsafe.Pointer(&info)), 0, 0)
	if errno != 0 && errno != unix.ESRCH {
		proctest.Missing(t, "PTRACE_GET_SYSCALL_INFO needs Linux 5.3: %v", errno)
	}
	return info.argument, info.op == unix.PTRACE_SYSCALL_INFO_ENTRY && (info.number == unix.SYS_FSYNC || info.number == unix.SYS_FDATASYNC)
}

// syncedTree has what the files and directories of a real file system contained at their last sync, by inode number.
type syncedTree struct {
	t      *testing.T
	inodes map[uint64]*syncedInode
}

type syncedInode struct {
	isDir   bool
	content []byte
	entries map[string]*syncedInode
}

func (s syncedTree) inode(path string) *syncedInode {
	info, err := os.Stat(path)
	must(s.t, err)
	number := info.Sys().(*syscall.Stat_t).Ino
	if s.inodes[number] == nil {
		f, err := os.Open(path) // so that the number is not reused
		must(s.t, err)
		s.t.Cleanup(func() { _ = f.Close() })
		s.inodes[number] = &syncedInode{isDir: info.IsDir()}
	}
	return s.inodes[number]
}

// list returns the present entries of a directory. Another thread of the child may be changing them.
func (s syncedTree) list(dir string) map[string]*syncedInode {
	entries, err := os.ReadDir(dir)
	if !errors.Is(err, os.ErrNotExist) {
		must(s.t, err)
	}
	found := map[string]*syncedInode{}
	for _, e := range entries {
		if f, err := os.Open(filepath.Join(dir, e.Name())); !errors.Is(err, os.ErrNotExist) {
			must(s.t, err)
			found[e.Name()] = s.inode(fmt.Sprint("/proc/self/fd/", f.Fd()))
			must(s.t, f.Close())
		}
	}
	return found
}

func (s syncedTree) sync(path string) {
	n := s.inode(path)
	if n.isDir {
		n.entries = s.list(path)
		return
	}
	var err error
	n.content, err = os.ReadFile(path)
	must(s.t, err)
}

// afterPowerLoss returns what remains below root if all unsynced data is lost, and unsynced names too unless keepNames is set.
// The path of a directory ends in a slash.
func (s syncedTree) afterPowerLoss(root string, keepNames bool) map[string][]byte {
	left := map[string][]byte{}
	var walk func(dir string, entries map[string]*syncedInode)
	walk = func(dir string, entries map[string]*syncedInode) {
		if keepNames {
			entries = s.list(filepath.Join(root, dir))
		}
		for name, n := range entries {
			if n.isDir {
				name += "/"
				walk(dir+name, n.entries)
			}
			left[dir+name] = n.content
		}
	}
	walk("", s.inode(root).entries)
	return left
}
