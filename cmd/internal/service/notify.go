package service

import (
	"context"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"
)

// NotifyEnv names the socket on which systemd expects the state of a service.
const NotifyEnv = "NOTIFY_SOCKET"

// ResultEnv says, to a command of ExecStopPost= alone, how the service has ended.
const ResultEnv = "SERVICE_RESULT"

// Notify sends a state such as READY=1 to systemd. It does nothing and returns nil if
// systemd does not expect it.
func Notify(state string) error {
	name := os.Getenv(NotifyEnv)
	if name == "" {
		return nil
	}

	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Write([]byte(state))
	return err
}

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
