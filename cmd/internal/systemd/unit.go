// Package systemd starts, stops and examines the service that a lock covers, and tells systemd the state of this process. It links
// neither gRPC nor the library, since gulm_run uses it.
package systemd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"lock_gulmd/client/jobtree"
)

const (
	// answerTimeout bounds a call of systemctl that waits for no unit.
	answerTimeout = 30 * time.Second
	cgroupRoot    = "/sys/fs/cgroup"
	suffix        = ".service"
)

// Unit is the full name of a service.
type Unit string

// Service returns the service that has a name, with or without its suffix.
func Service(name string) Unit { return Unit(Unit(name).Short() + suffix) }

// Short returns the name without its suffix.
func (u Unit) Short() string { return strings.TrimSuffix(string(u), suffix) }

func (u Unit) systemctl(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "systemctl", append(args, "--no-ask-password", "--", string(u))...)
	cmd.Env = append(os.Environ(), NotifyEnv+"=") // it would report its own exit there
	cmd.Stderr = os.Stderr
	return cmd
}

// Start returns when the unit has started, or its start has failed. After any error the unit may run.
func (u Unit) Start(ctx context.Context) error {
	reset := u.systemctl(ctx, "reset-failed") // IsCleanedUp must not see the result of an earlier lock
	reset.Stderr = nil
	_ = reset.Run() // it fails for a unit that is not loaded, which has no result
	return u.systemctl(ctx, "start").Run()
}

// Has reports whether a process belongs to the unit.
func (u Unit) Has(pid int) bool {
	cgroups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid)) // one that has exited belongs to none
	return strings.Contains(strings.ReplaceAll(string(cgroups), "\n", "/"), "/"+string(u)+"/")
}

// Stop asks for the unit's stop, even if the caller exits at once. Only Show tells whether that has worked, so repeat both.
func (u Unit) Stop() {
	ctx, cancel := context.WithTimeout(context.Background(), answerTimeout)
	cmd := u.systemctl(ctx, "stop", "--no-block", "--quiet")
	_ = cmd.Start() // Wait fails too then
	go func() {     // not awaited: a systemd that hangs must not delay a restart of the node daemon
		defer cancel()
		_ = cmd.Wait()
	}()
}

// State has the properties of a unit at one moment. The zero value is that of a unit that may run.
type State struct {
	unit       Unit
	properties map[string]string
}

// Show asks systemd. An answer that is incomplete is an error too.
func (u Unit) Show(ctx context.Context) (State, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	cmd := u.systemctl(ctx, "show", "--all")
	cmd.Stderr = nil // callers repeat this, and report the error once
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, strings.TrimSpace(string(exit.Stderr)))
	}
	if err != nil {
		return State{}, fmt.Errorf("systemctl show %s: %w", u, err)
	}
	return u.parse(string(out))
}

func (u Unit) parse(shown string) (State, error) {
	properties := map[string]string{}
	for line := range strings.Lines(shown) {
		name, value, _ := strings.Cut(line, "=")
		properties[name] = strings.TrimSpace(properties[name] + "\n" + value) // each command of a hook has a line
	}
	for _, name := range []string{"ActiveState", "Job", "ControlGroup"} {
		if _, has := properties[name]; !has {
			return State{}, fmt.Errorf("systemctl show %s: the answer lacks %s", u, name)
		}
	}
	return State{u, properties}, nil
}

// IsDown reports whether systemd neither runs the unit nor is about to. Between two automatic restarts a unit is "activating".
func (s State) IsDown() bool {
	return s.properties["Job"] == "" && (s.properties["ActiveState"] == "inactive" || s.Failure() != "")
}

// Failure says why the unit has failed, and is "" if it has not.
func (s State) Failure() string {
	if s.properties["ActiveState"] != "failed" {
		return ""
	}
	return fmt.Sprintf("%s has failed with result %q", s.unit, s.properties["Result"])
}

// IsCleanedUp reports whether a unit that is down has run all its ExecStopPost= commands with success, so that its mounts and addresses
// are gone. Result has only the first failure. A reload of systemd erases the statuses of the commands, which then prove nothing.
func (s State) IsCleanedUp() bool {
	for command := range strings.Lines(s.properties["ExecStopPost"]) {
		_, end, _ := strings.CutLast(command, " ; ignore_errors=")
		if s.properties["Result"] != "success" && !strings.HasPrefix(end, "yes") && !strings.Contains(end, " ; code=exited ; status=0") {
			return false
		}
	}
	return true
}

// Crash names the failure after which systemd is about to restart the unit. It is "" if there is none.
func (s State) Crash() string {
	if !strings.HasPrefix(s.properties["SubState"], "auto-restart") || s.properties["Result"] == "success" {
		return ""
	}
	return s.properties["InvocationID"]
}

// Remains returns the processes in the unit's cgroup. isOver proves that the unit is down, and has left none.
func (s State) Remains() (_ []jobtree.Named, isOver bool) {
	path := s.properties["ControlGroup"]
	if path == "" { // since version 247, systemd forgets a cgroup only when it is empty
		return nil, s.IsDown()
	}
	survey := (&jobtree.Tree{Cgroup: filepath.Join(cgroupRoot, path)}).Survey()
	return survey.Members, survey.IsEmpty() && s.IsDown()
}
