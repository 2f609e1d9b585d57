package service

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"time"

	"lock_gulmd/cmd/internal/systemd"
)

// NotifyEnv names the socket on which systemd expects the state of a service.
const NotifyEnv = systemd.NotifyEnv

// ResultEnv says, to a command of ExecStopPost= alone, how the service has ended.
const ResultEnv = "SERVICE_RESULT"

// Ask returns what a command of systemctl prints within a time, also if the command fails.
func Ask(limit time.Duration, args ...string) (string, error) {
	return ask(context.Background(), limit, args...)
}

func ask(ctx context.Context, limit time.Duration, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	out, err := exec.CommandContext(ctx, "systemctl", args...).Output()
	return string(out), err
}

// ShutsDown reports whether the machine is shutting down. It is false if systemd does not run this process. The error says
// that systemd has not answered within the limit.
func ShutsDown(limit time.Duration) (bool, error) {
	if os.Getenv(NotifyEnv) == "" {
		return false, nil
	}
	out, err := Ask(limit, "is-system-running")
	state := strings.TrimSpace(out)
	if state != "" && state != "unknown" {
		err = nil // the command fails unless all is well
	}
	return state == "stopping", err
}
