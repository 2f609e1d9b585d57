package proc

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

const line = `100% "$(text)" \n`

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// start starts an unprivileged process, and closes stderr. finish lets it write "after" there and exit.
func start(t *testing.T, stderr *os.File) (to NoticeTarget, finish func()) {
	t.Helper()
	defer stderr.Close()
	cmd := exec.Command("sh", "-c", "read x; echo after >&2")
	cmd.Dir, cmd.Stderr, to.UID = "/", stderr, os.Geteuid()
	if to.UID == 0 {
		to.UID = 65534
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	}
	input := must(cmd.StdinPipe())
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have finished
		_ = cmd.Wait()
	})
	to.Processes = []jobtree.Process{{PID: cmd.Process.Pid, Started: must(host.Process(cmd.Process.Pid)).Start}}
	pidfd := must(unix.PidfdOpen(cmd.Process.Pid, 0))
	defer unix.Close(pidfd)
	fd, err := unix.PidfdGetfd(pidfd, 0, 0)
	if err != nil {
		proctest.Missing(t, "the right to use pidfd_getfd: %v", err)
	}
	_ = unix.Close(fd)
	return to, func() {
		_ = input.Close()
		_ = cmd.Wait() // the tests check its output
	}
}

// write is Send for a file, and waits for the result.
func write(to NoticeTarget) (err error) {
	if settled := NewNoticeSender().Send(to, line, func(failure error) { err = failure }); settled != nil {
		<-settled
	}
	return err
}

func TestSend_ToFile(t *testing.T) {
	for flags, want := range map[int]string{os.O_WRONLY: line + "\nafter\n", os.O_WRONLY | os.O_APPEND: line + "\nafter\n", os.O_RDONLY: ""} {
		path := filepath.Join(t.TempDir(), "log")
		to, finish := start(t, must(os.OpenFile(path, flags|os.O_CREATE, 0o600)))
		err := write(to)
		finish()
		if got := string(must(os.ReadFile(path))); got != want {
			t.Errorf("flags %#o: %q, %v; want %q", flags, got, err, want)
		}
	}
}

func TestSend_DoesNotWaitForAFullPipe(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	filled := must(w.Write(make([]byte, must(unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0)))))
	to, _ := start(t, w)
	<-NewNoticeSender().Send(to, line, func(err error) { t.Error(err) })
	_ = to.Processes[0].Signal(syscall.SIGKILL)
	if got := string(must(io.ReadAll(r))[filled:]); got != line+"\n" {
		t.Errorf("got %q", got)
	}
}

func TestSend_ToSocketAsItsUser(t *testing.T) {
	pair := must(unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))
	defer unix.Close(pair[0])
	must(0, unix.SetsockoptInt(pair[0], unix.SOL_SOCKET, unix.SO_PASSCRED, 1))
	to, _ := start(t, os.NewFile(uintptr(pair[1]), "journal"))
	NewNoticeSender().Send(to, line, func(err error) { t.Error(err) })
	text, control := make([]byte, 100), make([]byte, unix.CmsgSpace(unix.SizeofUcred))
	n, _, _, _, err := unix.Recvmsg(pair[0], text, control, unix.MSG_DONTWAIT)
	if err != nil {
		t.Fatal(err)
	}
	sender := must(unix.ParseUnixCredentials(&must(unix.ParseSocketControlMessage(control))[0]))
	if string(text[:n]) != line+"\n" || int(sender.Uid) != to.UID {
		t.Errorf("got %q from %+v", text[:n], sender)
	}
	if os.Geteuid() == 0 && int(sender.Pid) != to.Processes[0].PID {
		t.Errorf("the sender is process %d, want %v", sender.Pid, to.Processes)
	}
}

func TestSend_ToTerminal(t *testing.T) {
	master := must(os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0))
	defer master.Close()
	must(0, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	path := fmt.Sprint("/dev/pts/", must(unix.IoctlGetUint32(int(master.Fd()), unix.TIOCGPTN)))
	to, _ := start(t, must(os.OpenFile(path, os.O_RDWR|unix.O_NOCTTY, 0)))
	if err := write(to); err != nil {
		t.Fatal(err)
	}
	if got := must(bufio.NewReader(master).ReadString('\n')); strings.TrimSpace(got) != line {
		t.Errorf("got %q", got)
	}
}

func TestSend_NotToDevicesOrTheKernel(t *testing.T) {
	for _, path := range []string{"/dev/zero", "/proc/self/comm"} {
		if to, _ := start(t, must(os.OpenFile(path, os.O_WRONLY, 0))); write(to) == nil {
			t.Errorf("%s was written to", path)
		}
	}
}

func TestFind_InAnotherUsersProcessOnlyTheOriginalStream(t *testing.T) {
	to, _ := start(t, must(os.Create(filepath.Join(t.TempDir(), "log"))))
	to.UID++
	for stream, want := range map[string]bool{"": false, "1:1": false, Stderr(to.Processes[0]): true} {
		to.Stream = stream
		if _, found := to.find(); found != want {
			t.Errorf("stream %q: found: %v", stream, found)
		}
	}
}

func TestSend_NotToASetuidFile(t *testing.T) {
	file := must(os.Create(filepath.Join(t.TempDir(), "log")))
	must(0, file.Chmod(0o777|os.ModeSetuid))
	if to, _ := start(t, file); write(to) == nil {
		t.Error("it was written to")
	}
}

func TestHold_OutlastsTheProcessUntilWriteOrClose(t *testing.T) {
	for writes, want := range map[bool]string{true: "after\n" + line + "\n", false: "after\n"} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		to, finish := start(t, w)
		notice := NewNoticeSender().Hold(to)
		if finish(); writes {
			notice.Write(to.Processes[0], line, func(err error) { t.Error(err) })
		} else {
			notice.Close()
		}
		if got := string(must(io.ReadAll(r))); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if NewNoticeSender().Hold(to) != nil {
			t.Error("the standard error of a process that has exited is held")
		}
	}
}
