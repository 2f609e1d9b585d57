package agents

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"lock_gulmd/fence"
	"lock_gulmd/proto/timing"
)

//go:embed watchdog.xml
var watchdogMetadata string

const watchdogUsage = `fence_watchdog: a fence agent that waits until the node's watchdog has reset it.
It reads its parameters as key=value lines from standard input:
  action            off, reboot (both wait), status, monitor, metadata (default reboot)
  nodename          the node to fence
  armed_ms          timeout of the armed watchdog that the node reported at login,
                    milliseconds; without it off and reboot fail
  expiry            silence after which the servers expire the node, seconds
  expiry_ms         the same in milliseconds; the longer one is used
  watchdog_timeout  the watchdog's timeout if it is longer than reported, seconds
  hardware_timeout  how late the device may fire, seconds (5)
  margin            safety margin, seconds (10)
The total wait is expiry + timeout + hardware_timeout + margin.
Options: -h shows this help, -o metadata prints the XML metadata.
`

// Watchdog runs the agent once and returns its exit status: 0 done, 1 failed, or
// stopped because ctx ended. args are the command line without the program's name;
// a fencer gives none.
func Watchdog(ctx context.Context, stdin io.Reader, stdout, stderr io.Writer, args []string) int {
	if code, done := Switches(args, watchdogUsage, watchdogMetadata, stdout, stderr); done {
		return code
	}
	if err := runWatchdog(ctx, stdin, stdout); err != nil {
		fmt.Fprintf(stderr, "Failed: %v\n", err)
		return ExitError
	}
	return ExitOK
}

// runWatchdog carries out the action of the input.
func runWatchdog(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	in, err := readWatchdogInput(stdin)
	if err != nil {
		return err
	}

	switch in.action {
	case "metadata":
		fmt.Fprint(stdout, watchdogMetadata)
		return nil
	case "monitor":
		fmt.Fprintf(stdout, "a fence by watchdog takes %s\n", describeWait(in.times))
		return nil
	case "status":
		return fmt.Errorf("a watchdog cannot be asked for the power of its machine; a fence takes %s", describeWait(in.times))
	case "off", "reboot":
	default:
		return fmt.Errorf("action %q is not one of off, reboot, status, monitor, metadata", in.action)
	}

	if !in.armed {
		return fmt.Errorf("armed_ms is not given: node %s did not say that its watchdog is armed, so waiting proves nothing", in.node)
	}

	fmt.Fprintf(stdout, "waiting until the watchdog of %s must have fired: %s\n", in.node, describeWait(in.times))
	if !timing.Sleep(ctx, in.times.Wait()) {
		return errors.New("stopped before the watchdog must have fired")
	}
	fmt.Fprintln(stdout, "Success: the watchdog must have fired")
	return nil
}

// describeWait formats a wait with the parts that it is the sum of.
func describeWait(w fence.Watchdog) string {
	return fmt.Sprintf("%v (expiry %v + watchdog %v + hardware %v + margin %v)", w.Wait(), w.Expiry, w.Timeout, w.Hardware, w.Margin)
}

// settings are the agent's input.
type settings struct {
	action, node string
	armed        bool
	params       []fence.Param
	times        fence.Watchdog
}

// numbers are the keys that must be readable if they are given.
var numbers = map[string]bool{
	"armed_ms": true, "expiry": true, "expiry_ms": true, "watchdog_timeout": true, "hardware_timeout": true, "margin": true,
}

// readWatchdogInput reads the settings; unknown keys are ignored.
func readWatchdogInput(stdin io.Reader) (settings, error) {
	in := settings{action: "reboot"}
	if err := ReadInput(stdin, in.set); err != nil {
		return in, err
	}
	in.times = fence.WatchdogOf(in.params)
	return in, nil
}

// set takes one setting. A number that cannot be read is an error: the wait could be
// too short without it.
func (in *settings) set(key, value string) error {
	switch key {
	case "action", "option":
		in.action = strings.ToLower(value)
	case "nodename":
		in.node = value
	}
	if !numbers[key] {
		return nil
	}
	n, err := strconv.ParseFloat(value, 64)
	if err != nil || !(n >= 0 && n < 1e9) {
		return fmt.Errorf("%s is %q; write a number of seconds, or of milliseconds for a key that ends in _ms", key, value)
	}
	in.armed = in.armed || key == "armed_ms" && n > 0
	in.params = append(in.params, fence.Param{Key: key, Value: value})
	return nil
}
