package runcmd

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/client/daemon"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// A job with a lease or a maximum run time needs a process that outlives its command, to report that it was
// killed. So gulm_tool stays as the parent. It executes its own command line again, and that child logs in and becomes the command
// like any other job. The parent is no part of the job, and the node daemon never signals it.

const (
	// killedBy plus the number of a signal is the status that a shell shows for a process which that signal has ended.
	killedBy = 128
	// releasePatience is how long the parent waits for the release of the lock if the node daemon hangs. That waits less itself.
	releasePatience = 3 * time.Second
	// firstRealtime and lastRealtime are the real-time signals that no C library reserves.
	firstRealtime, lastRealtime = syscall.Signal(35), syscall.Signal(64)
)

// parent is gulm_tool as the parent of a command.
type parent struct {
	child int
	// line is the socket on which the child describes its job.
	line *os.File
	// job is zero until the child has the lock.
	job    daemon.RegisteredJob
	killed killMark
	// exits gets SIGCHLD, and passed the signals for the child.
	exits, passed chan os.Signal
}

// runAsParent runs this command line in a child, and ends as that does. waited is the part of --wait that is over.
func runAsParent(ctx context.Context, stderr io.Writer, waited time.Duration) error {
	runtime.LockOSThread() // the child is killed when this thread exits
	p := &parent{exits: make(chan os.Signal, 1), passed: make(chan os.Signal, lastRealtime)}
	signal.Notify(p.exits, syscall.SIGCHLD)
	signal.Notify(p.passed, passedSignals()...)
	if err := p.start(waited); err != nil {
		return failed(fmt.Errorf("cannot start a second process, which a job with a lease or --max-time needs: %w", err))
	}
	status := p.await()
	killed := p.killed.isSet()
	if advice := p.awaitRelease(ctx); advice != "" {
		fmt.Fprintln(stderr, "gulm_tool:", advice)
	}
	return endAs(status, killed)
}

// awaitRelease returns when the lock is free for other nodes, unless that takes long or other processes keep it. The result is the node
// daemon's advice about those, "" for none.
func (p *parent) awaitRelease(ctx context.Context) (advice string) {
	login, _ := hex.DecodeString(p.job.Login) // the library has encoded it
	if len(login) == 0 {
		return ""
	}
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socketPath())
	}
	conn, err := grpc.NewClient("passthrough:///node", grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return ""
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, releasePatience)
	defer cancel()
	reply, _ := gulmv1.NewLocalServiceClient(conn).AwaitRelease(ctx, &gulmv1.AwaitReleaseRequest{LoginId: login}) // the release follows in any case
	return reply.GetAdvice()
}

// passedSignals are those by which one process asks something of another. A signal that the caller ignores, as under nohup, must
// stay ignored for the command to inherit that.
func passedSignals() []os.Signal {
	all := []os.Signal{
		syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGABRT, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGTERM,
		syscall.SIGCONT, syscall.SIGWINCH, syscall.SIGPWR,
	}
	for s := firstRealtime; s <= lastRealtime; s++ {
		all = append(all, s)
	}
	return slices.DeleteFunc(all, signal.Ignored)
}

func (p *parent) start(waited time.Duration) error {
	line, its, err := proc.NewLine()
	if err != nil {
		return err
	}
	defer its.Close()
	p.line = line
	// It keeps its number, since the command is to inherit all descriptors of the caller under theirs.
	if _, err := unix.FcntlInt(its.Fd(), unix.F_SETFD, 0); err != nil {
		return err
	}
	env := append(os.Environ(), fmt.Sprintf("%s=%d %d", parentVariable, its.Fd(), waited))
	p.child, err = syscall.ForkExec(proc.Binary, os.Args, &syscall.ProcAttr{
		Env: env, Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL},
	})
	return err
}

// await passes signals on until the child has exited. One goroutine signals and reaps, so no signal hits a reused PID.
func (p *parent) await() syscall.WaitStatus {
	registered := make(chan daemon.RegisteredJob, 1)
	go func() { // it ends at the child's exec or exit
		var job daemon.RegisteredJob
		if json.NewDecoder(p.line).Decode(&job) == nil {
			registered <- job
		}
	}()
	for {
		select {
		case p.job = <-registered:
			refusal := ""
			if err := p.killed.open(p.job); err != nil {
				refusal = err.Error()
			}
			_ = json.NewEncoder(p.line).Encode(refusal) // the child may have been killed
		case s := <-p.passed:
			if s, ok := s.(syscall.Signal); ok {
				_ = syscall.Kill(p.child, s) // a command under sudo may be out of reach
			}
		case <-p.exits:
			if status, exited := p.reap(); exited {
				return status
			}
		}
	}
}

// reap reaps all children that have exited, as the init of a container must, and reports whether the command is among them.
func (p *parent) reap() (command syscall.WaitStatus, exited bool) {
	for {
		var status syscall.WaitStatus
		switch pid, _ := syscall.Wait4(-1, &status, syscall.WNOHANG, nil); {
		case pid <= 0:
			return command, exited
		case pid == p.child:
			command, exited = status, true
		}
	}
}

// endAs ends as the command has, except that a killed job never seems to have succeeded. systemd takes an end by SIGTERM for a success,
// so that becomes an exit status too.
func endAs(command syscall.WaitStatus, killed bool) error {
	status := command.ExitStatus()
	switch {
	case killed && (status == 0 || command.Signal() == syscall.SIGTERM):
		status = ExitKilled
	case command.Signaled():
		raise(command.Signal())
		status = killedBy + int(command.Signal()) // the init of a container cannot end itself by a signal
	case status == 0:
		return nil
	}
	return &tool.StatusError{Status: status, Err: fmt.Errorf("the job has ended with status %d", status), Silent: true}
}

// raise ends this process by a signal, without a core file. A shell stops its script only for a child that SIGINT has ended.
func raise(s syscall.Signal) {
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	// signal.Reset would leave the handler of the Go runtime, which ignores some signals and prints its stacks for others.
	var defaultAction [4]uint64
	const maskBytes = 8
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(s), uintptr(unsafe.Pointer(&defaultAction)), 0, maskBytes, 0, 0)
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), s)
}
