package agents

import (
	_ "embed"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/proto/host"
)

const (
	defaultPowerTimeout = 20 * time.Second
	pollInterval        = 10 * time.Millisecond
)

//go:embed process.xml
var processMetadata string

const processUsage = `fence_process: a fence agent that kills a process group instead of a host.
It reads its parameters as key=value lines from standard input:
  action         off, reboot, status, monitor or metadata (default reboot)
  nodename       the node to fence
  pidfile_dir    directory that contains NODENAME.pid
  pidfile        path of the pidfile, instead of pidfile_dir
  power_timeout  seconds to wait for the process group to exit (20)
  delay          seconds to wait before off and reboot (0)
  fail_first     number of initial off and reboot attempts that fail (0)
Options: -h shows this help, -o metadata prints the XML metadata.
`

// Process runs the agent once and returns its exit status: 0 done (or on), 1
// failed, 2 the status is off. args are the command line without the program's
// name; a fencer gives none. Off succeeds only when the group that the pidfile
// names was seen to be gone.
func Process(stdin io.Reader, stdout, stderr io.Writer, args []string) int {
	if code, done := Switches(args, processUsage, processMetadata, stdout, stderr); done {
		return code
	}
	code, err := runProcess(stdin, stdout)
	if err != nil {
		fmt.Fprintf(stderr, "Failed: %v\n", err)
		return ExitError
	}
	return code
}

// runProcess carries out the action of the input and returns the exit status.
func runProcess(stdin io.Reader, stdout io.Writer) (int, error) {
	in, err := readProcessInput(stdin)
	if err != nil {
		return ExitError, err
	}

	switch in.action {
	case "off", "reboot":
		done, err := in.powerOff()
		if err == nil {
			fmt.Fprintf(stdout, "Success: %s\n", done)
		}
		return ExitOK, err
	case "status":
		return in.printStatus(stdout)
	case "monitor":
		return ExitOK, in.checkFolder()
	case "metadata":
		fmt.Fprint(stdout, processMetadata)
		return ExitOK, nil
	}
	return ExitError, fmt.Errorf("action %q is not one of off, reboot, status, monitor, metadata", in.action)
}

// processSettings are the agent's input.
type processSettings struct {
	action, node, dir, file string
	powerTimeout, delay     time.Duration
	failFirst               int
}

// readProcessInput reads the settings. Unknown keys are ignored; of a key that is given twice
// the last value counts.
func readProcessInput(stdin io.Reader) (processSettings, error) {
	in := processSettings{action: "reboot", powerTimeout: defaultPowerTimeout}
	err := ReadInput(stdin, in.set)
	return in, err
}

// set takes one setting.
func (in *processSettings) set(key, value string) (err error) {
	switch key {
	case "action", "option":
		in.action = strings.ToLower(value)
	case "nodename":
		in.node = value
	case "pidfile_dir":
		in.dir = value
	case "pidfile":
		in.file = value
	case "power_timeout":
		in.powerTimeout, err = seconds(key, value)
	case "delay":
		in.delay, err = seconds(key, value)
	case "fail_first":
		in.failFirst, err = strconv.Atoi(value)
		if err != nil {
			err = fmt.Errorf("%s=%s is not a number", key, value)
		}
	}
	return err
}

// seconds reads a value in seconds, which may have a fraction.
func seconds(key, value string) (time.Duration, error) {
	s, err := strconv.ParseFloat(value, 64)
	if err != nil || math.IsNaN(s) || s < 0 || s > 1e6 {
		return 0, fmt.Errorf("%s=%s is not a number of seconds", key, value)
	}
	return time.Duration(s * float64(time.Second)), nil
}

// path returns the pidfile of the machine.
func (in processSettings) path() (string, error) {
	switch {
	case in.file != "":
		return in.file, nil
	case in.dir == "":
		return "", errors.New("neither pidfile_dir nor pidfile is given")
	}
	return pidfilePath(in.dir, in.node)
}

// load reads the pidfile of the machine.
func (in processSettings) load() (pidfile, error) {
	path, err := in.path()
	if err != nil {
		return pidfile{}, err
	}
	return readPidfile(path)
}

// printStatus writes whether the machine runs and returns that as an exit status.
func (in processSettings) printStatus(stdout io.Writer) (int, error) {
	f, err := in.load()
	if err != nil {
		return ExitError, err
	}
	on, err := f.running()
	switch {
	case err != nil:
		return ExitError, err
	case on:
		fmt.Fprintln(stdout, "Status: ON")
		return ExitOK, nil
	}
	fmt.Fprintln(stdout, "Status: OFF")
	return ExitOff, nil
}

// checkFolder returns an error if the folder of the pidfiles cannot be read.
func (in processSettings) checkFolder() error {
	dir := in.dir
	if in.file != "" {
		dir = filepath.Dir(in.file)
	}
	_, err := os.ReadDir(dir)
	return err
}

// powerOff kills the group and waits until none of its processes runs. It serves
// reboots too, since there is no way to switch such a machine on; the protocol
// counts a reboot as done when its off half is.
func (in processSettings) powerOff() (done string, err error) {
	time.Sleep(in.delay)
	if err := in.failOnPurpose(); err != nil {
		return "", err
	}

	f, err := in.load()
	if err != nil {
		return "", err
	}
	on, err := f.running()
	if err != nil {
		return "", err
	}
	done = "Already OFF"
	if on {
		done = "Powered OFF"
	}

	for deadline := time.Now().Add(in.powerTimeout); ; time.Sleep(pollInterval) {
		// Even if no process seemed to run: one may have been started during the look,
		// and only a signal to the whole group is sure to reach it.
		if left, err := f.kill(); !left || err != nil {
			return done, err
		}
		if on, err := f.running(); !on || err != nil {
			return done, err
		}
		if time.Now().After(deadline) {
			return "", fmt.Errorf("timed out waiting to power OFF: process group %d still runs", f.pid)
		}
	}
}

// failOnPurpose fails the first calls for a machine, which it counts in a file
// beside the pidfile.
func (in processSettings) failOnPurpose() error {
	if in.failFirst <= 0 {
		return nil
	}
	path, err := in.path()
	if err != nil {
		return err
	}

	path = strings.TrimSuffix(path, ".pid") + ".failed"
	failed := 0
	text, err := host.ReadFile(path, host.MaxLine)
	if err == nil {
		failed, err = strconv.Atoi(strings.TrimSpace(string(text)))
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if failed >= in.failFirst {
		return nil
	}

	failed++
	if err := replaceFile(path, strconv.Itoa(failed)+"\n"); err != nil {
		return err
	}
	return fmt.Errorf("told to fail %d times, this is number %d", in.failFirst, failed)
}
