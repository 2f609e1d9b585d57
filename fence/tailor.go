package fence

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// isFalse and isTrue read the value of a switch as the library of fence-agents does.
func isFalse(value string) bool {
	return slices.Contains([]string{"0", "no", "off", "false"}, word(value))
}

func isTrue(value string) bool {
	return slices.Contains([]string{"1", "yes", "on", "true"}, word(value))
}

// word returns a value in lower case, without the spaces and quotes that agents remove.
func word(value string) string { return strings.ToLower(strings.Trim(value, " \t\"")) }

// sameKey is newerKey, and also takes option for action.
func sameKey(key string) string {
	if key = newerKey(key); key == keyOption {
		return keyAction
	}
	return key
}

// param returns the agent's description of a key. Of several names for it, the one that is
// not deprecated is preferred, and then the newer one.
func (m Metadata) param(key string) (best MetadataParam, ok bool) {
	key = sameKey(key)
	for _, p := range m.Params {
		if sameKey(p.Name) != key {
			continue
		}
		if !ok || best.Deprecated && !p.Deprecated || best.Deprecated == p.Deprecated && p.Name == key {
			best, ok = p, true
		}
	}
	return best, ok
}

// nameFor returns the name under which a parameter is sent. If the agent lists two alike, the configuration decides,
// whose keys come first in lines: a site's agent may read only that one.
func (m Metadata) nameFor(about MetadataParam, lines []Param) string {
	for _, p := range lines {
		alike := func(q MetadataParam) bool { return q.Name == p.Key && q.Deprecated == about.Deprecated }
		if sameKey(p.Key) == sameKey(about.Name) && slices.ContainsFunc(m.Params, alike) {
			return p.Key
		}
	}
	return about.Name
}

// tailor returns the lines of Step.input as this agent expects them. A parameter that the metadata
// lists is sent once, under the listed name; any other keeps both of its names.
//
// A false switch is left out, because most agents only test whether it is present. One whose default is
// true is sent as 0, the only spelling that all agents compare with.
func (m Metadata) tailor(lines []Param) []Param {
	out := make([]Param, 0, len(lines))
	for _, p := range lines {
		about, listed := m.param(p.Key)
		_, unsafe := unsent[newerKey(p.Key)]
		if (unsafe || about.Type == "boolean") && (isFalse(p.Value) || word(p.Value) == "") {
			if !isTrue(about.Default) || !isFalse(p.Value) {
				continue
			}
			p.Value = "0"
		}
		if !listed {
			out = append(out, p)
			continue
		}

		about.Name = m.nameFor(about, lines)
		// Two values can only be left under keys that differ in spelling; the exact one is what the agent read before.
		i := slices.IndexFunc(out, func(q Param) bool { return q.Key == about.Name })
		switch {
		case i < 0:
			out = append(out, Param{Key: about.Name, Value: p.Value, Secret: p.Secret})
		case p.Key == about.Name:
			out[i].Value = p.Value
			fallthrough
		default:
			out[i].Secret = out[i].Secret || p.Secret
		}
	}
	return out
}

// StaysOn reports whether the agent ignores a false value of a switch. The library of fence-agents
// stores it as "0", and these switches, if they are on by default, are only tested for presence.
func (m Metadata) StaysOn(key, value string) bool {
	about, _ := m.param(key)
	_, canDisable := m.param("disable_" + about.Option)
	return isFalse(value) && isTrue(about.Default) && !canDisable && slices.Contains([]string{"ssh", "ssl", "missing-as-off"}, about.Option)
}

// value returns what the step sets for a key, under any of its names, else the agent's default.
func (s Step) value(key string, m Metadata) string {
	for _, p := range s.Params {
		if newerKey(p.Key) == key {
			return strings.TrimSpace(p.Value)
		}
	}
	about, _ := m.param(key)
	return about.Default
}

// seconds returns the value of a key that is a time, 0 if it is none.
func (s Step) seconds(key string, m Metadata) time.Duration {
	n, err := strconv.ParseFloat(word(s.value(key, m)), 64)
	if err != nil || !(n > 0) {
		return 0
	}
	return time.Duration(min(n, maxTimeout.Seconds()) * float64(time.Second))
}

// Bounds of a default timeout that is extended.
const (
	// timeoutMargin is added to the agent's own times, for its start and its requests.
	timeoutMargin = 10 * time.Second
	maxTimeout    = time.Hour
)

// extensible reports whether the step's timeout is a default. One that is shorter than the default never is.
func (s Step) extensible() bool {
	return !s.FixedTimeout && s.Timeout >= defaultTimeout && !s.needsWatchdog()
}

// Limit returns the timeout of one run of the step's agent. A default timeout is extended to the sum
// of the agent's own timeouts and waits, as the step or else the metadata gives them: an agent that
// is killed earlier can never fence a machine that is slow to stop.
func (s Step) Limit(m Metadata) time.Duration {
	if !s.extensible() {
		return s.Timeout
	}

	own := map[string]time.Duration{}
	note := func(key string) {
		key = newerKey(key)
		_, withheld := unsent[key]
		if key == "delay" || key == "power_wait" || strings.HasSuffix(key, "timeout") && key != "disable_timeout" && !withheld {
			own[key] = s.seconds(key, m)
		}
	}
	for _, p := range s.Params {
		note(p.Key)
	}
	for _, p := range m.Params {
		note(p.Name)
	}
	pollSeconds := max(1, int64(s.seconds("stonith_status_sleep", m)/time.Second)) // the timeout counts polls
	own["power_timeout"] *= time.Duration(pollSeconds)

	sum := timeoutMargin
	for _, d := range own {
		sum += d
	}
	return max(s.Timeout, min(sum, maxTimeout))
}
