package service

import (
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/proctest"
)

const childEnv = "RECLAIM_TEST_CHILD"

func TestMain(m *testing.M) {
	if dir := os.Getenv(dirEnv); dir != "" {
		if outlive(dir) != nil {
			os.Exit(1)
		}
		return
	}
	child, isChild := map[string]func() error{"threads": threadsChild, "locked": lockedChild, "unprivileged": unprivilegedChild}[os.Getenv(childEnv)]
	if !isChild {
		os.Exit(m.Run())
	}
	if err := child(); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

func runChild(t *testing.T, name string) string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self)
	cmd.Env = append(os.Environ(), childEnv+"="+name, flusherEnv+"=1") // the mark of another process means nothing
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

// statusField returns the number in a line of a status file in /proc, -1 if there is none.
func statusField(path, key string) int {
	text, _ := os.ReadFile(path)
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == key+":" {
			n, _ := strconv.Atoi(fields[1])
			return n
		}
	}
	return -1
}

// TestFlusher_ReachesAllThreads uses no_new_privs, which is per thread and inherited like the flag of an I/O flusher, but needs no
// capability. The story "pressure" of deploy/ci/kernel.sh checks the flag itself.
func TestFlusher_ReachesAllThreads(t *testing.T) {
	if out := runChild(t, "threads"); out != "set\nall threads\n" {
		t.Errorf("the child says %q", out)
	}
}

func threadsChild() error {
	err := becomeFlusher(func() error {
		fmt.Println("set")
		return unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	})
	if err != nil {
		return err
	}
	threads, _ := filepath.Glob("/proc/self/task/*/status")
	for _, thread := range threads {
		if statusField(thread, "NoNewPrivs") == 0 {
			return fmt.Errorf("%s lacks the flag", thread)
		}
	}
	if len(threads) > 1 && os.Getenv(flusherEnv) == "" {
		fmt.Println("all threads")
	}
	return nil
}

// TestProtect_BlamesCapabilityOnlyForPrctl: the warning does not ask for a capability if something else has failed.
func TestProtect_BlamesCapabilityOnlyForPrctl(t *testing.T) {
	var out strings.Builder
	protect(slog.New(slog.NewTextHandler(&out, nil)), func() error { return os.ErrNotExist }, func() error { return nil })
	if text := out.String(); !strings.Contains(text, os.ErrNotExist.Error()) || strings.Contains(text, "CAP_SYS_RESOURCE") {
		t.Errorf("the log says %q", text)
	}
}

// TestLock_OnFault: locked memory takes no more than is used, and the runtime can still return it.
func TestLock_OnFault(t *testing.T) {
	if out := runChild(t, "locked"); strings.HasPrefix(out, "mlockall") {
		proctest.Missing(t, "CAP_IPC_LOCK: %s", out)
	}
}

func lockedChild() error {
	if err := lockMemory(); err != nil {
		fmt.Println(err)
		return nil
	}
	const size = 64 << 20
	area, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return err
	}
	if locked, used := statusField("/proc/self/status", "VmLck"), resident(addressOf(area), size); locked < size>>10 || used != 0 {
		return fmt.Errorf("%d kB are locked, and an untouched mapping of %d bytes takes %d", locked, size, used)
	}
	heap := useHeap(size)
	at := addressOf(heap)
	full := resident(at, size)
	runtime.KeepAlive(heap)
	debug.FreeOSMemory()
	if left := resident(at, size); full != size || left < 0 || left > size/2 {
		return fmt.Errorf("of %d bytes, %d were resident while in use, and %d afterwards", size, full, left)
	}
	return nil
}

func addressOf(b []byte) uintptr { return uintptr(unsafe.Pointer(&b[0])) }

// resident returns how many bytes of an area are in memory, -1 if that is not known. The RSS of the process would include what the
// runtime and the race detector do meanwhile.
func resident(at uintptr, size int) (bytes int) {
	page := os.Getpagesize()
	pages := make([]byte, size/page)
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, at&^uintptr(page-1), uintptr(size), uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
		return -1
	}
	for _, p := range pages {
		bytes += int(p&1) * page
	}
	return bytes
}

func useHeap(size int) []byte {
	heap := make([]byte, size)
	for i := 0; i < size; i += os.Getpagesize() {
		heap[i] = 1
	}
	return heap
}

// TestProtect_WarnsAndContinues: without privileges there are two warnings, and the heap may pass the limit of locked memory.
func TestProtect_WarnsAndContinues(t *testing.T) {
	out := runChild(t, "unprivileged")
	if strings.Count(out, "level=WARN") != 2 || !strings.Contains(out, "CAP_SYS_RESOURCE") || !strings.Contains(out, "LimitMEMLOCK") {
		t.Errorf("the child says %q", out)
	}
}

func unprivilegedChild() error {
	runtime.LockOSThread() // capabilities are per thread
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_MEMLOCK, &limit); err != nil {
		return err
	}
	limit.Max = min(limit.Max, 1<<46) // finite, but if possible enough for mlockall to succeed
	limit.Cur = limit.Max
	if err := unix.Setrlimit(unix.RLIMIT_MEMLOCK, &limit); err != nil {
		return err
	}
	var none [2]unix.CapUserData
	if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]); err != nil {
		return err
	}
	ProtectFromReclaim(slog.New(slog.NewTextHandler(os.Stdout, nil)))
	runtime.KeepAlive(useHeap(16 << 20))
	var after unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_MEMLOCK, &after); err != nil || after != limit || statusField("/proc/self/status", "VmLck") != 0 {
		return fmt.Errorf("memory is locked, or the limit is %v instead of %v: %w", after, limit, err)
	}
	return nil
}
