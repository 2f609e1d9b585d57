//go:build e2e

package noded

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"lock_gulmd/client"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// limitFiles sets how many files the node daemon of n1 may have open.
func (f *farm) limitFiles(files uint64) (restore func()) {
	f.t.Helper()
	pid := f.procs["n1"].Process.Pid
	var before unix.Rlimit
	f.Must(unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &before))
	f.Must(unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: files, Max: before.Max}, nil))
	return func() { f.Must(unix.Prlimit(pid, unix.RLIMIT_NOFILE, &before, nil)) }
}

// awaitProblem waits until the status has a problem of a kind with a text. With "" it waits until it has none of the kind.
func (f *farm) awaitProblem(kind nodelogin.WaitKind, text string) {
	f.t.Helper()
	admin := gulmv1.NewAdminServiceClient(f.Dial("lk1"))
	proctest.Eventually(f.t, func() string {
		status, err := admin.Status(f.t.Context(), &gulmv1.StatusRequest{})
		f.Must(err)
		all := status.GetWaits()
		i := slices.IndexFunc(all, func(w *gulmv1.Wait) bool { return w.GetKind() == string(kind) })
		if text == "" && i < 0 || text != "" && i >= 0 && strings.Contains(all[i].String(), text) {
			return ""
		}
		return fmt.Sprintf("the status has %v, want %s with %q", all, kind, text)
	})
}

// dialHealth opens a connection to n1 that stays open until the test ends.
func (f *farm) dialHealth() (*grpc.ClientConn, healthpb.HealthClient) {
	f.t.Helper()
	conn, err := grpc.NewClient("unix://"+f.socketPath("n1"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	f.Must(err)
	f.t.Cleanup(func() { _ = conn.Close() })
	return conn, healthpb.NewHealthClient(conn)
}

// leak calls one until the node daemon refuses it, and returns how often it has succeeded.
func (f *farm) leak(one func() error) (count int) {
	f.t.Helper()
	for ; count < 2000; count++ {
		if err := gulmerr.FromStatus(one()); errors.Is(err, gulmerr.ErrLimit) {
			return count
		} else if err != nil {
			f.t.Fatalf("after %d: %v", count, err)
		}
	}
	f.t.Fatal("the leak is not refused")
	return count
}

func TestLeak_OfConnectionsStopsNoJob(t *testing.T) {
	for name, files := range map[string]uint64{"few descriptors": 256, "many descriptors": 4096} {
		t.Run(name, func(t *testing.T) {
			f := newFarm(t, 1, "n1")
			f.limitFiles(files)
			var leaked []*grpc.ClientConn
			count := f.leak(func() error {
				conn, health := f.dialHealth()
				leaked = append(leaked, conn)
				_, err := health.Check(t.Context(), &healthpb.HealthCheckRequest{})
				return err
			})
			f.run("n1", "true", "--lock", "job").Exits(0)
			f.awaitProblem(nodelogin.WaitUserLimit, fmt.Sprintf("user %s has %d connections, %[2]d of them in process %d", userName(os.Getuid()), count, os.Getpid()))

			for _, conn := range leaked {
				f.Must(conn.Close())
			}
			f.awaitProblem(nodelogin.WaitUserLimit, "")
			_, health := f.dialHealth()
			_, err := health.Check(t.Context(), &healthpb.HealthCheckRequest{})
			f.Must(err)
		})
	}
}

func TestLeak_OfWatchesStopsNoJob(t *testing.T) {
	f := newFarm(t, 1, "n1")
	_, health := f.dialHealth()
	watch := func(ctx context.Context) error {
		stream, err := health.Watch(ctx, &healthpb.HealthCheckRequest{})
		if err == nil {
			_, err = stream.Recv()
		}
		return err
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if count := f.leak(func() error { return watch(ctx) }); count != 1024 {
		t.Errorf("one process gets %d watches", count)
	}
	f.run("n1", "true", "--lock", "job").Exits(0)
	f.awaitProblem(nodelogin.WaitUserLimit, "1024 watches")
	cancel()
	f.eventually("a new watch", func() bool { return watch(t.Context()) == nil })
}

func TestLeak_OfLeasesStopsNoJobOfAnotherSocket(t *testing.T) {
	proctest.Long(t)
	f := newConfinedFarm(t)
	core, logins := gulmv1.NewCoreServiceClient(f.dialSocket("n1", "lockspace-jobs.sock")), 0
	count := f.leak(func() error {
		logins++
		program := &gulmv1.Program{OnEnd: gulmv1.ProgramEnd(client.ReleaseLocks), LeaseMs: time.Hour.Milliseconds()}
		_, err := core.Login(t.Context(), &gulmv1.LoginRequest{LoginId: fmt.Appendf(nil, "%16d", logins), Process: "leak", Program: program})
		return err
	})
	f.awaitProblem(nodelogin.WaitUserLimit, fmt.Sprintf("has %d jobs and applications with a lease", count))
	f.run("n1", "true", "--lock", "job", "--lockspace", "leased", "--lease", "10m").Exits(0)
}

func TestSocket_RejectsLargeHeaders(t *testing.T) {
	_, health := newFarm(t, 1, "n1").dialHealth()
	for _, size := range []int{1 << 10, 1 << 20} {
		ctx := metadata.AppendToOutgoingContext(t.Context(), "padding", strings.Repeat("x", size))
		if _, err := health.Check(ctx, &healthpb.HealthCheckRequest{}); (err == nil) != (size == 1<<10) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}

// The leak connects faster than the holder, and says nothing.
func TestLeak_StopsNoTakeover(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	a := f.holder("a", "n1")
	a.reads(t, "held")
	b := f.holder("b", "n2")
	b.reads(t, "in")
	a.Signal(syscall.SIGSTOP)
	f.procs["n1"].End(syscall.SIGKILL)
	f.startNode("n1")
	f.awaitNode("n1")
	f.limitFiles(128)
	for range 300 {
		conn, err := net.Dial("unix", f.socketPath("n1"))
		f.Must(err)
		defer conn.Close()
	}
	f.awaitProblem(nodelogin.WaitUserLimit, "connections")
	a.Signal(syscall.SIGCONT)
	a.say(t, "logout")
	a.reads(t, "out")
	b.reads(t, "held")
	f.noneFenced()
}

// failCalls lets a system call of the node daemon of n1 fail until the result is called.
func (f *farm) failCalls(call string) (heal func()) {
	f.t.Helper()
	proctest.Need(f.t, "strace")
	if os.Geteuid() != 0 {
		proctest.Missing(f.t, "root, to trace the node daemon")
	}
	tracee := f.procs["n1"]
	pid := itoa(tracee.Process.Pid)
	tracer := proctest.Start(f.t, exec.Command("strace", "-f", "-p", pid, "-e", "status=none", "-e", "signal=SIGSTOP",
		"-e", "trace="+call, "-e", "inject="+call+":error=ENOMEM"))
	f.WaitLog(tracer, "attached")
	return func() {
		// A call that strace has begun to replace when it detaches fails with ENOSYS, so no thread may be in one.
		tracee.Signal(syscall.SIGSTOP)
		f.eventually("all threads to stop", func() bool {
			threads, err := os.ReadDir(filepath.Join("/proc", pid, "task"))
			f.Must(err)
			return strings.Count(tracer.Log.String(), "stopped by SIGSTOP") >= len(threads)
		})
		tracer.End(syscall.SIGTERM)
		tracee.Signal(syscall.SIGCONT)
	}
}

// shortages returns ways to make calls of the node daemon of n1 fail. The Go runtime would not survive a failure of read or write.
func shortages() map[string]func(*farm) (heal func()) {
	all := map[string]func(*farm) func(){"descriptors": func(f *farm) func() {
		restore := f.limitFiles(0)
		f.awaitProblem(nodelogin.WaitDescriptors, "limit of 0")
		return restore
	}}
	for _, call := range proctest.Size(nil, strings.Fields("openat pread64 getdents64 readlinkat %fstat flock ppoll pidfd_open pidfd_send_signal /^rename accept4")) {
		all[strings.TrimLeft(call, "%/^")] = func(f *farm) func() { return f.failCalls(call) }
	}
	return all
}

// During the shortage the commands and the caller of a coprocess exit and leave a child, and a maximum run time ends.
func TestFailedCall_AffectsNoJob(t *testing.T) {
	for name, begin := range shortages() {
		t.Run(name, func(t *testing.T) {
			f := newJobFarm(t)
			var kept []*trial
			for _, by := range []string{"run", "Command"} {
				x := f.newTrial(by, "")
				x.launch(by, closedWriter+" & until [ -e exit ]; do sleep 0.1; done")
				kept = append(kept, x)
			}
			for _, x := range kept {
				x.queue()
			}
			leased := f.run("n1", "echo held; read x", "--lock", "leased", "--lockspace", "long", "--lease", "10m")
			leased.reads(t, "held")
			limited := f.run("n1", "echo held; exec sleep 1000", "--lock", "limited", "--command-only", "--max-time", "3s")
			limited.reads(t, "held")
			limit := time.Now().Add(3 * time.Second)
			app := f.holder("app", "n1")
			app.reads(t, "held")
			caller := f.lockedCaller("--lock", "caller")
			child := caller.startChild()
			waiter := f.run("n2", "echo held", "--lock", "caller", "--verbose")
			f.WaitLog(waiter.Command, "waiting")

			heal := begin(f)
			for _, x := range kept {
				f.Must(os.WriteFile(x.path("exit"), nil, 0o600))
			}
			app.End(syscall.SIGKILL)
			caller.Signal(syscall.SIGKILL)
			time.Sleep(max(time.Until(limit), 0) + time.Second)
			heal()

			for _, x := range kept {
				x.wantKept()
			}
			waiter.silent(t, 300*time.Millisecond)
			f.Must(errors.Join(syscall.Kill(child, syscall.SIGKILL), syscall.Kill(caller.older, syscall.SIGKILL)))
			waiter.reads(t, "held")
			f.holder("next", "n2").reads(t, "held")
			if limited.ends(t) == 0 {
				t.Error("the job with a maximum run time has succeeded")
			}
			leased.say(t, "")
			leased.Exits(0)
			f.run("n1", "true", "--lock", "later").Exits(0)
			f.awaitProblem(nodelogin.WaitDescriptors, "")
			f.noneFenced()
		})
	}
}
