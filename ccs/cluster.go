package ccs

import (
	"fmt"
	"math"
	"strings"
	"time"
	"unicode"

	"lock_gulmd/proto/timing"
)

// Lengths of names in characters.
const (
	maxClusterName = 16
	maxNodeName    = 64
	maxFenceName   = 64 // of methods and devices
)

// Bounds of the time until a node is expired. Below the lower one the loss of two
// packets expires a node; above the upper one waiting for a lock is of no use.
const (
	minExpiry = 300 * time.Millisecond
	maxExpiry = 10 * time.Minute
	// lowExpiry is how long an election of the servers takes at worst. With a shorter
	// expiry time the nodes doubt their locks at each election.
	lowExpiry = 3 * time.Second
	// oldHeartbeatRate was the default of heartbeat_rate in GFS 6.0 and 6.1.
	oldHeartbeatRate = 15 * time.Second
)

// Keys of the ports, in lock_gulm for all servers and in a node for one.
const (
	corePortKey = "core_port"
	raftPortKey = "raft_port"
)

// lockSetting is one numeric key of lock_gulm. Either seconds or count returns the field
// for its value; def, low and high are in the unit of the file.
type lockSetting struct {
	key, doc       string
	def, low, high float64
	seconds        func(g *LockGulm) *time.Duration
	count          func(g *LockGulm) *int
	// effect is when a change takes effect in a running cluster, "" for at once.
	effect string
	since  uint32 // see handler
}

// lockSettings are the numeric keys in the order in which they are printed.
// Lower bounds of limits are low on purpose, so that tests can reach them.
var lockSettings = append([]lockSetting{
	{
		key: "heartbeat_rate", doc: "nominal seconds between two heartbeats of a node, which sends them more often",
		def: 2, low: 0.1, high: 60, effect: effectLonger,
		seconds: func(g *LockGulm) *time.Duration { return &g.HeartbeatRate },
	},
	{
		key: "allowed_misses", doc: "heartbeats that may be lost; a node is expired after heartbeat_rate x (allowed_misses + 1)",
		def: 2, low: 1, high: 1000, effect: effectLonger,
		count: func(g *LockGulm) *int { return &g.AllowedMisses },
	},
	{
		key: corePortKey, doc: "TCP port of gRPC, for nodes and tools",
		def: 40040, low: 1, high: 65535,
		count: func(g *LockGulm) *int { return &g.CorePort },
	},
	{
		key: raftPortKey, doc: "TCP port of the replicated log, for servers only",
		def: 40041, low: 1, high: 65535,
		count: func(g *LockGulm) *int { return &g.RaftPort },
	},
	{
		key: "max_locks", doc: "locks and byte ranges, waiting requests included; requests beyond that are refused, except those of a journal replay",
		def: 4 << 20, low: 1, high: 1 << 28,
		count: func(g *LockGulm) *int { return &g.MaxLocks },
	},
	{
		key: "max_resources", doc: "resources in all lockspaces together",
		def: 4 << 20, low: 1, high: 1 << 28,
		count: func(g *LockGulm) *int { return &g.MaxResources },
	},
	{
		key: "max_sessions", doc: "logged-in sessions of all nodes together",
		def: 4096, low: 1, high: 1 << 20,
		count: func(g *LockGulm) *int { return &g.MaxSessions },
	},
	{
		key: "max_requests_in_flight", doc: "unanswered requests of one session",
		def: 1024, low: 1, high: 1 << 20, effect: effectSession,
		count: func(g *LockGulm) *int { return &g.MaxRequestsInFlight },
	},
	{
		key: "max_lockspaces", doc: "lockspaces, those of all file systems included",
		def: 256, low: 1, high: 1 << 16,
		count: func(g *LockGulm) *int { return &g.MaxLockspaces },
	},
	{
		key: "lt_high_locks", doc: "locks above which nodes are asked to give back cached ones; at most max_locks",
		def: 1 << 20, low: 1, high: 1 << 28,
		count: func(g *LockGulm) *int { return &g.HighLocks },
	},
	{
		key: "lt_drop_req_rate", doc: "seconds between two such requests to the nodes, while there are too many locks",
		def: 10, low: 0.1, high: 3600,
		seconds: func(g *LockGulm) *time.Duration { return &g.DropInterval },
	},
	{
		key: "fence_retry_pause", doc: "seconds to wait after all fence methods of a node failed; doubles each time",
		def: 5, low: 0.1, high: 3600,
		seconds: func(g *LockGulm) *time.Duration { return &g.FenceRetryPause },
	},
	{
		key: "fence_retry_pause_max", doc: "seconds up to which that pause grows; at least fence_retry_pause",
		def: 60, low: 0.1, high: 86400,
		seconds: func(g *LockGulm) *time.Duration { return &g.FenceRetryPauseMax },
	},
	{
		key: "breaker_nodes", doc: "automatic fencing is paused if more nodes than this vanish within breaker_window; 0 for no such limit",
		def: 10, low: 0, high: 100_000,
		count: func(g *LockGulm) *int { return &g.BreakerNodes },
	},
	{
		key: "breaker_percent", doc: "or more per cent of the logged-in nodes, and at least three; 100 for no such limit",
		def: 50, low: 1, high: 100,
		count: func(g *LockGulm) *int { return &g.BreakerPercent },
	},
	{
		key: "breaker_window", doc: "seconds within which vanished nodes count together",
		def: 30, low: 0.1, high: 3600,
		seconds: func(g *LockGulm) *time.Duration { return &g.BreakerWindow },
	},
	{
		key: "fence_rehearsal_interval", doc: "seconds between two tests of the fence devices of a live node; 0 for never",
		def: 600, low: 0, high: 86400,
		seconds: func(g *LockGulm) *time.Duration { return &g.FenceRehearsalInterval },
	},
	{
		key: "fence_start_delay", doc: "seconds that nodes have to come back after a start of the whole cluster, before they are fenced; a node is fenced earlier if a request waits for its locks",
		def: 300, low: 0, high: 86400, effect: effectStart,
		seconds: func(g *LockGulm) *time.Duration { return &g.FenceStartDelay },
	},
	{
		key: "fence_settle_time", doc: "seconds that a fence device may take to carry out an abandoned attempt; logins of the node are blocked so long",
		def: 30, low: 0.1, high: 3600,
		seconds: func(g *LockGulm) *time.Duration { return &g.FenceSettleTime },
	},
	{
		key: clusterLeaseKey, doc: "seconds of the longest lease in a cluster that has leases only and fences no machine; 0 for a cluster with fencing",
		def: 0, low: 0, high: 3600, since: 3,
		seconds: func(g *LockGulm) *time.Duration { return &g.ClusterLease },
	},
}, nextSettings...)

// Key describes one key of the section lock_gulm, for manual pages and help.
type Key struct {
	// Name is the key, Doc says in half a sentence what it sets.
	Name, Doc string
	// Default and Range are written as in the file; Range is "low to high".
	Default, Range string
}

// Keys describes all keys of the section lock_gulm in the order of [Config.Print].
func Keys() []Key {
	keys := []Key{
		{Name: "servers", Doc: "names of the lock servers in rank order", Default: "none, required", Range: "1, 3, 4 or 5 names"},
		{Name: "durability", Doc: "what a reply means: synced to disk on a majority of servers", Default: `"disk"`, Range: `"disk"`},
		{Name: commandKey, Doc: "executable of the site that fences the node that it gets as its argument, in the place of all fence methods", Default: "none", Range: "absolute path"},
	}
	for _, s := range lockSettings {
		keys = append(keys, Key{
			Name: s.key, Doc: s.doc, Default: s.show(s.def),
			Range: s.show(s.low) + " to " + s.show(s.high),
		})
	}
	for _, s := range switchSettings {
		keys = append(keys, Key{Name: s.key, Doc: s.doc, Default: quote(s.word(s.def)), Range: quote(s.on) + " or " + quote(s.off)})
	}
	return keys
}

// show renders a number of the setting's unit as the file has it.
func (s lockSetting) show(n float64) string {
	if s.seconds != nil {
		return floatValue(n).text
	}
	return intValue(int(n)).text
}

// value returns what is set, as the file would have it.
func (s lockSetting) value(g *LockGulm) value {
	if s.seconds != nil {
		return secondsValue(*s.seconds(g))
	}
	return intValue(*s.count(g))
}

func secondsValue(d time.Duration) value { return floatValue(d.Seconds()) }

// defaultLockGulm returns the settings of a file that sets none.
func defaultLockGulm() LockGulm {
	g := LockGulm{Durability: "disk"}
	for _, s := range lockSettings {
		if s.seconds != nil {
			*s.seconds(&g) = toDuration(s.def)
		} else {
			*s.count(&g) = int(s.def)
		}
	}
	for _, s := range switchSettings {
		*s.to(&g) = s.def
	}
	return g
}

func toDuration(seconds float64) time.Duration {
	return time.Duration(math.Round(seconds * float64(time.Second)))
}

// oldLockKeys has the replacement for each key of lock_gulm in GFS 6.0 and 6.1.
var oldLockKeys = map[string]string{
	"coreport":               "use core_port",
	"ltport":                 "remove it: locks are served on core_port too",
	"lt_port":                "remove it: locks are served on core_port too",
	"ltpxport":               "remove it: there is no lock proxy any more, applications use the client library and core_port",
	"ltpx_port":              "remove it: there is no lock proxy any more, applications use the client library and core_port",
	"lt_partitions":          "remove it: there is one lock table, lock tables are no longer split",
	"prealloc_locks":         "remove it: memory is allocated on demand; max_locks limits it",
	"prealloc_holders":       "remove it: memory is allocated on demand; max_locks limits it",
	"prealloc_lkrqs":         "remove it: memory is allocated on demand; max_requests_in_flight limits it",
	"new_connection_timeout": "remove it: the time for a login is fixed",
	"master_scan_delay":      "remove it: the servers elect their master themselves",
	"fence_bin":              "use fence_command if it is an executable of your own, else remove it: lock_gulmd runs the agents of fence.ccs itself",
	"post_join_delay":        "use fence_start_delay: the time that nodes have to come back after a start of the whole cluster",
	"run_as":                 "remove it: choose the user in the service file (User= of systemd)",
	"lock_dir":               "remove it: there are no pid files; state is kept in the data directory of lock_gulmd",
	"verbosity":              "remove it: the log options of lock_gulmd say what is logged",
	"cluster_name":           "use name in the section cluster",
	"use_ccs":                "remove it: the configuration is always read from these files",
	"name":                   "remove it: each server's name is its name in nodes.ccs",
	"ip":                     "remove it: use ip_interfaces of the node in nodes.ccs",
	"ifdev":                  "remove it: use usedev of the node in nodes.ccs",
	"lockserver":             `use servers = ["name", ...]`,
}

// ReplacedKey returns what to do instead of setting a key of lock_gulm that GFS 6.0 or 6.1 had, "" for
// any other key. lock_gulmd had options of the same names.
func ReplacedKey(key string) string { return oldLockKeys[key] }

// oldClusterKeys has the replacement for each old key of the section cluster.
var oldClusterKeys = map[string]string{
	"config_version": "remove it: servers compare what their files say, not a number",
	"gulm":           "use the section lock_gulm",
	"clusternodes":   "use the section nodes in nodes.ccs",
	"fencedevices":   "use the section fence_devices in fence.ccs",
}

// readCluster reads the section cluster.
func (l *loader) readCluster(top *section) {
	l.lockLines = map[string]int{"": top.line}
	l.walk(top, map[string]handler{
		"name": {value: func(it item) {
			if name, ok := l.str(top, it); ok {
				l.cfg.Name = name
				l.checkName(top.file, "cluster name", name, it.line, maxClusterName)
			}
		}},
		"lock_gulm": {section: l.readLockGulm},
	}, oldClusterKeys)
	if !top.has("name") {
		l.fault(top.file, top.line, "the cluster has no name", `write name = "farm7", 1 to 16 characters`)
	}
	if !top.has("lock_gulm") {
		l.fault(top.file, top.line, "the section lock_gulm is missing", `write lock_gulm { servers = ["lk1"] }`)
	}
}

// readLockGulm reads the section lock_gulm.
func (l *loader) readLockGulm(s *section) {
	l.lockLines[""] = s.line
	for _, it := range s.items {
		if _, again := l.lockLines[it.key]; !again {
			l.lockLines[it.key] = it.line
		}
	}

	known := map[string]handler{
		"servers":    {value: func(it item) { l.readServers(s, it) }},
		"durability": {value: func(it item) { l.readDurability(s, it) }},
		commandKey:   {value: func(it item) { l.readCommand(s, it) }},
	}
	for _, set := range lockSettings {
		known[set.key] = handler{since: set.since, value: func(it item) { l.readSetting(s, set, it) }}
	}
	for _, set := range switchSettings {
		known[set.key] = handler{since: set.since, value: func(it item) { l.readSwitch(s, set, it) }}
	}
	l.walk(s, known, oldLockKeys)

	if _, ok := l.lockLines["servers"]; !ok {
		l.fault(s.file, s.line, "no lock servers are named", `write servers = ["lk1", "lk2", "lk3"]`)
	}
	l.checkLockGulm()
}

// readSetting reads a numeric key.
func (l *loader) readSetting(s *section, set lockSetting, it item) {
	if set.seconds != nil {
		if d, ok := l.duration(s, it, set.low, set.high); ok {
			*set.seconds(&l.cfg.Lock) = d
			l.adviseOnRate(s, it, d)
		}
		return
	}
	if n, ok := l.integer(s, it, int(set.low), int(set.high)); ok {
		*set.count(&l.cfg.Lock) = n
	}
}

// unitLevel is the level of the cluster from which a time may have a unit.
const unitLevel = 2

// adviseOnRate warns of an integer as heartbeat_rate, which its name lets be taken for a frequency or for milliseconds.
func (l *loader) adviseOnRate(s *section, it item, d time.Duration) {
	if it.key == "heartbeat_rate" && it.val.kind == kindInt {
		l.warn(s.file, it.line, fmt.Sprintf("heartbeat_rate = %s is an integer, and means one heartbeat every %v", it.val.text, d),
			fmt.Sprintf("write %s or %q if that is meant", secondsValue(d).text, d))
	}
}

// duration reads a time between bounds in seconds: a number of seconds, or a string with a unit.
func (l *loader) duration(s *section, it item, low, high float64) (d time.Duration, ok bool) {
	seconds := it.val.flt
	withUnit, noUnit := time.ParseDuration(it.val.text)
	switch {
	case it.val.kind == kindInt:
		seconds = float64(it.val.num)
		l.checkOctal(s, it)
	case it.val.kind == kindFloat:
	case it.val.kind == kindString && noUnit == nil:
		seconds = withUnit.Seconds()
		l.cfg.needs(unitLevel, it.key+" = "+it.val.String())
	default:
		l.fault(s.file, it.line, fmt.Sprintf("%s = %s is not a duration", it.key, it.val),
			fmt.Sprintf(`write seconds from %s to %s without quotes, or a duration with its unit in quotes, such as "2s"`, floatValue(low).text, floatValue(high).text))
		return 0, false
	}
	if !(seconds >= low && seconds <= high) { // not a number neither
		l.fault(s.file, it.line, fmt.Sprintf("%s = %s is out of range", it.key, it.val),
			fmt.Sprintf("choose %s to %s seconds", floatValue(low).text, floatValue(high).text))
		return 0, false
	}
	return toDuration(seconds), true
}

// readServers reads the names of the servers. When all files have been read they are
// checked against the nodes.
func (l *loader) readServers(s *section, it item) {
	if it.val.kind != kindArray {
		cure := `write servers = ["lk1", "lk2", "lk3"]`
		names := strings.FieldsFunc(it.val.text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
		if it.val.kind == kindString && len(names) > 0 {
			cure = fmt.Sprintf("write servers = %s", namesValue(names))
		}
		l.wrongType(s, it, "an array of names", cure)
		return
	}

	before := seen{}
	for _, v := range it.val.list {
		if v.kind != kindString {
			l.fault(s.file, v.line, fmt.Sprintf("%s is not the name of a server", v), "put names in quotes")
			continue
		}
		if l.unique(before, s.file, "server", v.text, v.line) {
			l.cfg.Lock.Servers = append(l.cfg.Lock.Servers, v.text)
			l.serverLines = append(l.serverLines, v.line)
		}
	}

	switch n := len(it.val.list); n {
	case 1, 3, 4, 5:
	case 2:
		l.fault(s.file, it.line, "2 servers are worse than 1: the loss of either stops the cluster", "name 1, 3, 4 or 5")
	default:
		l.fault(s.file, it.line, fmt.Sprintf("%d servers cannot be used", n), "name 1, 3, 4 or 5")
	}
}

func (l *loader) readDurability(s *section, it item) {
	mode, ok := l.str(s, it)
	if !ok {
		return
	}
	switch strings.ToLower(mode) {
	case "disk":
	case "memory":
		l.fault(s.file, it.line, `durability = "memory" is not supported: this version keeps its log on disk`,
			`write durability = "disk" or remove the line`)
	default:
		l.fault(s.file, it.line, fmt.Sprintf("durability %q is unknown", mode), `write durability = "disk" or remove the line`)
	}
}

// checkLockGulm checks settings against each other. A default is adjusted to a value that
// was set, so only two values that were both set can contradict each other.
func (l *loader) checkLockGulm() {
	g := &l.cfg.Lock
	line := func(keys ...string) int {
		for _, key := range keys {
			if n, ok := l.lockLines[key]; ok {
				return n
			}
		}
		return l.lockLines[""]
	}
	isSet := func(key string) bool { _, ok := l.lockLines[key]; return ok }

	if !isSet("heartbeat_rate") {
		old := timing.Expiry(oldHeartbeatRate, g.AllowedMisses)
		l.warn(ClusterFile, line(""), fmt.Sprintf("heartbeat_rate is not set, so nodes expire after %v; with GFS 6.0 the same file meant %v", g.Expiry(), old),
			fmt.Sprintf("write heartbeat_rate = %s, or %s for the old time", secondsValue(g.HeartbeatRate).text, secondsValue(oldHeartbeatRate).text))
	}
	if e := g.Expiry(); e < minExpiry || e > maxExpiry {
		l.fault(ClusterFile, line("heartbeat_rate", "allowed_misses"),
			fmt.Sprintf("heartbeat_rate x (allowed_misses + 1) is %v", e),
			fmt.Sprintf("choose them so that it is %v to %v", minExpiry, maxExpiry))
	} else if e < lowExpiry {
		l.warn(ClusterFile, line("heartbeat_rate", "allowed_misses"),
			fmt.Sprintf("nodes expire after %v, but servers may need %v to elect a master", e, lowExpiry),
			"this is safe, but nodes will be in jeopardy at each election; raise heartbeat_rate outside tests")
	}

	if g.CorePort == g.RaftPort {
		l.fault(ClusterFile, line("raft_port", "core_port"), fmt.Sprintf("core_port and raft_port are both %d", g.CorePort), "choose two ports")
	}
	if g.HighLocks > g.MaxLocks {
		if isSet("lt_high_locks") {
			l.fault(ClusterFile, line("lt_high_locks"), fmt.Sprintf("lt_high_locks %d is above max_locks %d", g.HighLocks, g.MaxLocks),
				"lower it, or raise max_locks")
		}
		g.HighLocks = g.MaxLocks
	}

	if g.FenceRetryPauseMax < g.FenceRetryPause {
		if isSet("fence_retry_pause_max") {
			l.fault(ClusterFile, line("fence_retry_pause_max"),
				fmt.Sprintf("fence_retry_pause_max %v is below fence_retry_pause %v", g.FenceRetryPauseMax, g.FenceRetryPause),
				"raise it, or lower fence_retry_pause")
		}
		g.FenceRetryPauseMax = g.FenceRetryPause
	}
}
