package fence

import (
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

// WatchdogAgent is the name of the agent that waits until the node's own watchdog
// must have reset it. It proves something only for a node whose watchdog is armed.
const WatchdogAgent = "fence_watchdog"

// Keys that pass on to the agent, in milliseconds, the expiry time that the node was
// given at login and the timeout that it reported of its own watchdog.
const (
	keyExpiryMs = "expiry_ms"
	keyArmedMs  = "armed_ms"
)

// Watchdog holds the parts of the time that a node may still run after its last
// heartbeat.
type Watchdog struct {
	// Expiry is the silence after which the servers expire a node. A node stops
	// feeding its watchdog earlier than that, or when it learns that it is expired.
	Expiry time.Duration
	// Timeout is how long after the last feeding the watchdog fires: the longer one
	// of the node's report at login and the configuration.
	Timeout time.Duration
	// Hardware is the time by which the device may fire late: some count in coarse
	// steps or dump memory first.
	Hardware time.Duration
	// Margin is a reserve.
	Margin time.Duration
}

// Wait returns how long after the start of the fence the node must have been
// reset: the sum of all parts. The expiry has passed already unless an operator
// expired the node, so this is on the safe side.
func (w Watchdog) Wait() time.Duration { return w.Expiry + w.Timeout + w.Hardware + w.Margin }

// Defaults of fence_watchdog's parameters.
const (
	WatchdogHardware = 5 * time.Second
	WatchdogMargin   = 10 * time.Second
)

// WatchdogOf reads the parameters of fence_watchdog: expiry, watchdog_timeout,
// hardware_timeout and margin in seconds, expiry_ms and armed_ms in milliseconds.
// Of two values for one part the longer one counts. A value that cannot be read is
// ignored.
func WatchdogOf(params []Param) Watchdog {
	w := Watchdog{Hardware: WatchdogHardware, Margin: WatchdogMargin}
	for _, p := range params {
		n, err := strconv.ParseFloat(p.Value, 64)
		if err != nil || !(n >= 0 && n < 1e9) {
			continue
		}

		d := time.Duration(n * float64(time.Second))
		switch strings.ReplaceAll(p.Key, "-", "_") {
		case "expiry":
			w.Expiry = max(w.Expiry, d)
		case keyExpiryMs:
			w.Expiry = max(w.Expiry, d/1000)
		case "watchdog_timeout":
			w.Timeout = max(w.Timeout, d)
		case keyArmedMs:
			w.Timeout = max(w.Timeout, d/1000)
		case "hardware_timeout":
			w.Hardware = d
		case "margin":
			w.Margin = d
		}
	}
	return w
}

// needsWatchdog reports whether the step relies on the node's watchdog.
func (s Step) needsWatchdog() bool { return baseName(s.Agent) == WatchdogAgent }

// UsesWatchdog reports whether the method relies on the node's watchdog.
func (m Method) UsesWatchdog() bool { return slices.ContainsFunc(m.Steps, Step.needsWatchdog) }

// armed returns the step with the node's expiry time and watchdog timeout among its
// parameters, and with a timeout that is longer than the wait.
func (s Step) armed(plan Plan, timeout time.Duration) Step {
	w := WatchdogOf(s.Params)
	w.Expiry = max(w.Expiry, plan.Expiry)
	w.Timeout = max(w.Timeout, plan.Watchdog)

	ms := func(key string, d time.Duration) Param {
		return Param{Key: key, Value: strconv.FormatInt(d.Milliseconds(), 10)}
	}
	rest := slices.DeleteFunc(slices.Clone(s.Params), func(p Param) bool { return p.Key == keyArmedMs || p.Key == keyExpiryMs })
	s.Params = append([]Param{ms(keyArmedMs, w.Timeout), ms(keyExpiryMs, w.Expiry)}, rest...)

	const slack = 10 * time.Second
	s.Timeout = max(s.Timeout, timeout, w.Wait()+slack)
	return s
}

// baseName returns the name of an agent without its folder and its ending.
func baseName(agent string) string { return strings.TrimSuffix(path.Base(agent), ".py") }
