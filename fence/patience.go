package fence

import (
	"math"
	"slices"
	"strconv"
)

// sleepingAgent sleeps for its whole power_timeout after each command.
const sleepingAgent = "fence_alom"

// patience returns the parameters with which an agent waits for its off as long as the configured timeout of the step. A
// default timeout needs none, since it follows the agent's own; see Limit. What the configuration sets is left alone.
//
// The disable_timeout that Pacemaker uses would also lift the limits on the login, so a dead device would delay the next
// method by the whole timeout.
func (s Step) patience(m Metadata) []Param {
	if !s.stopsMachine() || s.extensible() || s.stockName(m) == sleepingAgent {
		return nil
	}
	keys := []string{"power_timeout", "operation_timeout"}
	if s.rule().evidence == byChange {
		// Some hypervisors reply only when the machine has stopped. This one has just answered a status, so it is not dead.
		keys = append(keys, "shell_timeout")
	}

	var lines []Param
	for _, key := range keys {
		about, listed := m.param(key)
		configured := slices.ContainsFunc(s.Params, func(p Param) bool { return newerKey(p.Key) == key })
		if listed && !configured && s.seconds(key, m) < s.Timeout {
			lines = append(lines, Param{Key: about.Name, Value: strconv.Itoa(int(math.Ceil(s.Timeout.Seconds())))})
		}
	}
	return lines
}
