package runcmd

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"

	"lock_gulmd/client"
	"lock_gulmd/client/daemon"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/timing"
)

// The further requests of "gulm_tool run --coprocess --listen".
const (
	requestLock   = "lock"
	requestCancel = "cancel"
)

var errEndedWithLocks = errors.New("the coprocess ends while its caller has locks, which stay until the caller and its children have exited")

// listener is a coprocess that serves many locks, each on a connection of its own.
type listener struct {
	env    *tool.Env
	caller caller
	// process is the caller's name.
	process  string
	sessions daemon.SessionPool

	// held has the *client.Lock of each loan that the caller has, by its ID.
	held   sync.Map
	lastID atomic.Uint64
	// open is read-locked by each loan until it is over or abandoned.
	open sync.RWMutex
	// abandoned: a lock is left to the node daemon.
	abandoned atomic.Bool
}

// listen is run for --listen. It returns when the caller has exited or the input has ended.
func listen(cmd *cobra.Command, env *tool.Env, args []string) error {
	if isCoprocess, _ := cmd.Flags().GetBool("coprocess"); !isCoprocess || cmd.Flags().NFlag() != 2 || len(args) > 0 {
		return usage("--listen needs --coprocess, and takes neither a command nor other flags: each request has its own")
	}
	l := &listener{env: env, caller: caller(os.Getppid())}
	l.process = l.caller.name()
	if err := l.caller.checkDirect(); err != nil {
		return err
	}
	signal.Ignore(syscall.SIGPIPE)
	ignoreSignals()
	leaveDirectory()

	// An abstract address leaves no file behind when the process is killed.
	address := "@gulm-coprocess-" + rand.Text()
	socket, err := net.ListenUnix("unix", &net.UnixAddr{Name: address})
	if err == nil {
		_, err = fmt.Fprintln(env.Stdout, "listening", address)
	}
	if err != nil {
		return failed(err)
	}
	if err := l.serve(cmd.Context(), socket); err != nil {
		return &tool.StatusError{Status: ExitFailed, Err: err, Silent: !l.caller.isLiving()}
	}
	return nil
}

// leaveDirectory keeps a coprocess from blocking the unmount of a file system that its caller has left.
func leaveDirectory() {
	if socket := os.Getenv("GULM_SOCKET"); socket != "" {
		path, err := filepath.Abs(socket)
		if err != nil || os.Setenv("GULM_SOCKET", path) != nil {
			return
		}
	}
	_ = os.Chdir("/") // it works anywhere
}

// serve leaves goroutines that block in a read or have abandoned a lock, so the process must exit afterwards.
func (l *listener) serve(ctx context.Context, socket *net.UnixListener) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	go func() {
		_, _ = io.Copy(io.Discard, l.env.Stdin) // an error ends the input too
		end(errInputEnded)
	}()
	go func() {
		l.caller.sleepUntilExit(ctx)
		end(errCallerExited)
	}()
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	for ctx.Err() == nil {
		if conn, err := socket.AcceptUnix(); err == nil {
			go l.answer(ctx, conn)
		} else {
			timing.Sleep(ctx, exitPeriod) // descriptors may become free
		}
	}
	l.open.Lock() // no loan begins any more
	l.sessions.Close()
	if l.abandoned.Load() {
		return errEndedWithLocks
	}
	return nil
}

// answer serves one connection.
func (l *listener) answer(ctx context.Context, conn *net.UnixConn) {
	defer conn.Close()
	// An abstract address has no permissions.
	peer, err := proc.PeerOf(conn)
	if err != nil || peer.UID != os.Geteuid() && peer.UID != 0 {
		return
	}
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		request, rest, _ := strings.Cut(lines.Text(), " ")
		switch {
		case request == requestCheck:
			err = sendLine(conn, l.check(rest))
		case request != requestLock:
			err = sendLine(conn, "error unknown request: want "+requestLock+" FLAGS or "+requestCheck+" ID")
		case peer.PID != int(l.caller):
			err = sendLine(conn, resultLine(usage("only the parent of a coprocess can take locks through it: start another coprocess")))
		default:
			(&loan{listener: l, conn: conn, running: ctx}).serve(rest, lines)
			return
		}
		if err != nil {
			return
		}
	}
}

func (l *listener) check(id string) string {
	lock, isHeld := l.held.Load(id)
	if !isHeld {
		return "invalid the lock has been released"
	}
	return Answer(lock.(*client.Lock), requestCheck)
}
