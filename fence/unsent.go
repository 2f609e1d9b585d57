package fence

// unsent are parameters of well-known agents that are not passed on, with the reason.
// Some let an agent report a success that nothing has confirmed: as long as they can be
// set, exit status 0 of a power agent proves nothing. Others make it write everything
// that it exchanges with the device, passwords included, to places that this package
// does not see.
var unsent = map[string]string{
	"crashdump":       "sbd would crash the kernel instead of resetting the machine, which proves no fence",
	"earlyexit":       "the agent would report success before the machine is off",
	"method":          "a power cycle cannot be checked: the machine is switched off, checked and switched on instead",
	"warntimeout":     "the agent would report success before the machine is off",
	"missing_as_off":  "the agent would report an unknown machine as off",
	"network_fencing": "the agent would report an unreachable machine as off",
	"record_only":     "the agent would report success without fencing",

	"debug":         "the agent would write passwords into that file: run it manually to debug it",
	"debug_file":    "the agent would write passwords into that file: run it manually to debug it",
	"logfile":       "the agent's output would not be logged here",
	"verbose":       "the agent would write passwords to the system log: run it manually to debug it",
	"verbose_level": "the agent would write passwords to the system log: run it manually to debug it",
}

// Unsent returns why a parameter is not passed on to agents, and "" for one that is, or that is
// false and takes effect by being left out.
func Unsent(key, value string) string {
	why, ok := unsent[newerKey(key)]
	value = word(value)
	switch {
	case !ok, value == "", isFalse(value):
		return ""
	case newerKey(key) == "method" && value != "cycle":
		return ""
	}
	return why
}

// UnsentTo is Unsent for one agent. fence_sbd is sent method = cycle: that is its reset
// message, and its off cannot be checked either.
func UnsentTo(agent, key, value string) string {
	if baseName(agent) == SBDAgent && newerKey(key) == "method" {
		return ""
	}
	return Unsent(key, value)
}
