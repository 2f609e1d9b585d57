package noded

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/proto/timing"
)

const (
	// standInSocket, in the run directory, receives the notifications of a stand-in.
	standInSocket = "notify"
	// standInWatchdog is WatchdogSec for a stand-in.
	standInWatchdog = 4 * watchdogPeriod
	// mostStandIns keeps a daemon that always crashes from blocking the shutdown.
	mostStandIns = 10
	// shutdownQuestions is how often shutsDown asks, and questionPause the time in between.
	shutdownQuestions, questionPause = 3, 200 * time.Millisecond
	// supervisorEnv carries the answer of afterStop across the exec of service.ProtectFromReclaim.
	supervisorEnv = "_GULM_SUPERVISOR"
)

// afterStop is what the command of ExecStopPost= does first. It reports whether the daemon has failed while the machine shuts
// down: then systemd starts no service again, and without a stand-in the machine would be fenced.
func afterStop() (needsStandIn bool) {
	if os.Getenv(supervisorEnv) != "" {
		return true
	}
	// After an error Restart= still applies. It is not printed: the restart would wait for the log's reader.
	_ = service.SystemManager().ExpediteRestart(unit)
	if os.Getenv(service.ResultEnv) == "success" {
		return false
	}
	shutdown := shutsDown()
	if shutdown {
		_ = os.Setenv(supervisorEnv, "1")
	}
	return shutdown
}

// shutsDown repeats a question that systemd has not answered, but only briefly: without a shutdown the restart waits for this.
func shutsDown() bool {
	for try := 1; ; try++ {
		if shutdown, err := service.ShutsDown(askTimeout); err == nil || try == shutdownQuestions {
			return shutdown
		}
		time.Sleep(questionPause)
	}
}

// superviseStandIns does for the rest of a shutdown what systemd did before: it runs the daemon, replaces it if it crashes or hangs, and
// stops it after the units that are ordered after it.
func superviseStandIns(s *Settings, log *slog.Logger) (err error) {
	for range mostStandIns {
		log.Warn("node daemon has failed during the shutdown, starting it again")
		err = runStandIn(filepath.Join(s.RunDir, standInSocket))
		if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.Exited() {
			break
		}
	}
	return err
}

// runStandIn runs one process of the daemon, with the arguments of this one.
func runStandIn(socket string) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	_ = os.Remove(socket)
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		return err
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	defer conn.Close()
	ctx, kill := context.WithCancel(context.Background())
	defer kill()

	cmd := exec.CommandContext(ctx, binary)
	cmd.Args, cmd.Stderr = os.Args, os.Stderr
	cmd.Env = append(os.Environ(), service.ResultEnv+"=", service.NotifyEnv+"="+socket)
	if err := cmd.Start(); err != nil {
		return err
	}
	var loggedIn atomic.Bool
	watching.Go(func() {
		awaitSilence(conn, &loggedIn)
		kill()
	})
	watching.Go(func() {
		awaitTurn(ctx, service.SystemManagerUntil(ctx), &loggedIn)
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have exited
	})
	return cmd.Wait()
}

// awaitSilence returns when a stand-in that has logged in hangs, or conn is closed.
func awaitSilence(conn net.Conn, loggedIn *atomic.Bool) {
	limit, b := standInWatchdog, make([]byte, os.Getpagesize())
	for n, err := conn.Read(b); err == nil; n, err = conn.Read(b) {
		if strings.HasPrefix(string(b[:n]), "WATCHDOG_USEC=") {
			limit = stopWatchdog
		}
		if strings.HasPrefix(string(b[:n]), "READY=1") {
			loggedIn.Store(true)
		}
		if loggedIn.Load() {
			_ = conn.SetReadDeadline(time.Now().Add(limit))
		}
	}
}

// awaitTurn returns when a stand-in is to stop, or ctx ends. It can log out only after it has logged in, so it gets time for that.
// A systemd that fails to answer for shutdownTimeout has no order left to keep.
func awaitTurn(ctx context.Context, manager service.Manager, loggedIn *atomic.Bool) {
	answered := time.Now()
	mustWait := func() bool {
		waits, err := manager.StopWaits(unit)
		if err != nil {
			return time.Since(answered) < shutdownTimeout
		}
		answered = time.Now()
		return waits
	}
	for began := time.Now(); !loggedIn.Load() && time.Since(began) < logoutTimeout || mustWait(); {
		if !timing.Sleep(ctx, time.Second) {
			return
		}
	}
}
