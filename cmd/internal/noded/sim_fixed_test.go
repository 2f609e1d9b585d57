//go:build e2e

package noded

import (
	"strings"
	"testing"

	"lock_gulmd/server/gulmtest"
)

// fixedSchedules have shown a fault, or reach what a few random ones would not.
var fixedSchedules = []struct {
	name string
	// reaches is an event without which it would show nothing.
	reaches  string
	schedule schedule
}{
	{"a new node dies before the first rehearsal", "locks of a dead machine moved", schedule{1, layout{lockServers: 1, methods: "bmc", powersOn: true, lease: 4000 * ms}, []step{
		{what: "locks on all nodes", node: "n1", choices: 185163, patient: true, pause: 2000 * ms},
		{what: "death", node: "n1"},
	}}},
	{"a fenced lock server is no failed node", "fenced by the servers", schedule{1, layout{lockServers: 3, lease: 12000 * ms}, []step{
		{what: "server stopped", node: "n1", patient: true, length: 40000 * ms, pause: 2000 * ms},
		{what: "blackout", node: "n1"},
	}}},
	{"a master with a short expiry time has a slow link", "defect left", schedule{1, layout{lockServers: 3, lease: 4000 * ms}, []step{
		{what: "locks on all nodes", node: "n1", choices: 185163, patient: true, pause: 2000 * ms},
		{what: "links delayed", node: "n1", at: atMaster, patient: true, delay: 850 * ms},
	}}},
	{"the link of a master becomes slow in two steps", "defect left", schedule{1, layout{lockServers: 3, usualExpiry: true, lease: 12000 * ms}, []step{
		{what: "locks on all nodes", node: "n1", choices: 185163, patient: true, pause: 2000 * ms},
		{what: "links delayed", node: "n1", at: atMaster, patient: true, delay: 1000 * ms, pause: 6000 * ms},
		{what: "links delayed", node: "n1", at: atMaster, patient: true, delay: 1700 * ms},
	}}},
	{"the status asks for what no watchdog can prove", "fenced by the operator", schedule{1, layout{lockServers: 1, watchdogs: true, feedsIdle: true, eager: true, lease: 4000 * ms}, []step{
		{what: "long lease", node: "n1", patient: true, pause: 1000 * ms},
		{what: "exit", node: "n1", lost: true, pause: 100 * ms},
		{what: "long lease", node: "n1", lost: true, pause: 1000 * ms},
		{what: "daemon restart", node: "n1", patient: true, pause: 4000 * ms},
		{what: "death", node: "n1"},
	}}},
	{"only machines that are to be fenced reach the switch", "fenced by the servers", schedule{161001015, layout{
		lockServers: 3, combined: true, distrustsReboots: true, lease: 4000 * ms,
	}, []step{
		{what: "locks on all nodes", node: "lk2", choices: 502940, patient: true, pause: 2000 * ms},
		{what: "no fence route", node: "lk3", at: "lk3", patient: true},
		{what: "outage", node: "n1", choices: 318954, patient: true, last: true},
	}}},
	{"a standby forwards a rebooted node to a blocked master", "defect left", schedule{2, layout{lockServers: 3, lease: 4000 * ms}, []step{
		{what: "lock", node: "n1", patient: true, pause: 2000 * ms},
		{what: "machine off", node: "n1", at: atStandby, length: 1000 * ms},
		{what: "new connections blocked", node: "n1", at: atMaster, pause: 2000 * ms},
		{what: "power cycle", node: "n2"},
	}}},
	{"a node reboots beside a blocked master that is a node too", "defect left", schedule{1, layout{lockServers: 3, combined: true, lease: 4000 * ms}, []step{
		{what: "locks on all nodes", node: "lk1", choices: 185163, patient: true, pause: 2000 * ms},
		{what: "large packets dropped", node: "lk1", at: atMaster, pause: 2000 * ms},
		{what: "machine off", node: "lk1", at: atStandby, length: 1000 * ms},
	}}},
	{"the status asks for what no reboot can prove", "fenced by the operator", schedule{996392310, layout{
		lockServers: 1, watchdogs: true, feedsIdle: true, eager: true, keepsVote: true, distrustsReboots: true, lease: 4000 * ms, searchTime: 216 * ms,
	}, []step{
		{what: "long lease", node: "n1", choices: 164369},
		{what: "direct login stops or crashes", node: "n3", choices: 70542, patient: true, pause: 1000 * ms},
		{what: "outage", node: "n3", choices: 186550, patient: true, last: true},
	}}},
	{"leased jobs are killed across a restart", "SIGKILL", schedule{1, layout{lockServers: 1, leasesOnly: true, lease: 4000 * ms, searchTime: 100 * ms}, []step{
		{what: "lock", node: "n1", choices: 1, patient: true},
		{what: "lock", node: "n1", choices: 2},
		{what: "lock", node: "n1", choices: 3},
		{what: "crowd of jobs", node: "n1", pause: 1000 * ms},
		{what: "cut off", node: "n1", choices: 1, length: 10000 * ms, pause: 2500 * ms},
		{what: "daemon restart", node: "n1"},
	}}},
	{"SIGKILL is due while a failed takeover waits for a search", "SIGKILL", schedule{517015723, layout{lockServers: 1, lease: 4000 * ms, searchTime: 1556 * ms}, []step{
		{what: "many leased locks", node: "n1", choices: 503779, patient: true, pause: 5000 * ms},
		{what: "server keeps crashing", node: "n1", choices: 968407, patient: true, length: 28970 * ms, pause: 100 * ms},
		{what: "settings file faulty", node: "n1", choices: 116501, pause: 5000 * ms},
	}}},
	{"SIGKILL is due while a restart waits for a search", "SIGKILL", schedule{1, layout{lockServers: 1, leasesOnly: true, lease: 4000 * ms, searchTime: 1556 * ms}, []step{
		{what: "many leased locks", node: "n1", choices: 503779, patient: true, pause: 5000 * ms},
		{what: "cut off", node: "n1", choices: 1, length: 10000 * ms, pause: 3000 * ms},
		{what: "daemon asked to stop", node: "n1", patient: true, pause: 5000 * ms},
	}}},
	{"a lease stays invalid although its end is lost", "lease has moved", schedule{1, layout{lockServers: 3, leasesOnly: true, usualExpiry: true, lease: 30000 * ms}, []step{
		{what: "contested lease that is watched", node: "n1", patient: true, pause: 4000 * ms},
		{what: "cut off", node: "n1", at: "n1", lost: true, length: 42000 * ms, pause: 41000 * ms},
		{what: "cut off", node: "n2", at: "n2", lost: true, length: 40000 * ms, pause: 100 * ms},
		{what: "server inspected", node: "n2", pause: 45000 * ms},
	}}},
	{"a lease ends while the daemon stays down", "signal of the guard", schedule{1, layout{lockServers: 1, leasesOnly: true, usualExpiry: true, lease: 30000 * ms}, []step{
		{what: "contested lease", node: "n1", patient: true, pause: 4000 * ms},
		{what: "daemon down", node: "n1", length: 60000 * ms, pause: 45000 * ms},
	}}},
	{"the margin of a lease covers a slow search", "SIGKILL", schedule{1, layout{lockServers: 1, leasesOnly: true, usualExpiry: true, lease: 6000 * ms, searchTime: 3000 * ms}, []step{
		{what: "contested lease with a child", node: "n1", patient: true, pause: 4000 * ms},
		{what: "cut off", node: "n1", at: "n1", length: 60000 * ms, pause: 16000 * ms},
	}}},
	{"a daemon takes over with a faulty file", "takeover with faulty settings", schedule{1, layout{lockServers: 1, lease: 4000 * ms}, []step{
		{what: "lock", node: "n1", patient: true, pause: 1000 * ms},
		{what: "settings file faulty", node: "n1", length: 10000 * ms, pause: 1000 * ms},
		{what: "daemon restart", node: "n1"},
	}}},
	{"a machine is fenced for a lost grant", "fenced by the servers", schedule{1, layout{lockServers: 1, lease: 4000 * ms}, []step{
		{what: "worker", node: "n2", patient: true, pause: 1000 * ms},
		{what: "lock", node: "n1", patient: true, lost: true, pause: 1000 * ms},
	}}},
	{"applications and their machines end in every way", "locks of a dead machine moved", schedule{1, layout{lockServers: 1, lease: 4000 * ms}, []step{
		{what: "worker", node: "n1", patient: true},
		{what: "worker", node: "n2", choices: 1, patient: true},
		{what: "orphan", node: "n1", pause: 1000 * ms},
		{what: "application cut off", node: "n2", pause: 1000 * ms},
		{what: "application stopped", node: "n2", pause: 1000 * ms},
		{what: "daemon asked to stop", node: "n2", pause: 1000 * ms},
		{what: "mount", node: "n2", pause: 1000 * ms},
		{what: "death", node: "n1", pause: 10000 * ms},
		{what: "mount crashes", node: "n2"},
	}}},
	{"masters that fail at once are no brief election", "links delayed", schedule{12, layout{lockServers: 3, lease: 12000 * ms}, []step{
		{what: "links delayed", node: "n1", at: atAll, patient: true, length: 60000 * ms, delay: 1835 * ms},
	}}},
	{"the operator repeats an expiry that a slow disk delays", "disks slow", schedule{1, layout{lockServers: 1, leasesOnly: true, lease: 12000 * ms}, []step{
		{what: "lock", node: "n1", patient: true, pause: 1000 * ms},
		{what: "disks slow", node: "n1", length: 10000 * ms, delay: 8939 * ms},
		{what: "node expired by the operator", node: "n1"},
		{what: "node expired by the operator", node: "n1"},
	}}},
	{"an upgrade outlasts parts that come and go", "upgrade finished", schedule{1, layout{lockServers: 1, upgrades: true, lease: 4000 * ms}, []step{
		{what: "lock", node: "n1", patient: true},
		{what: "daemon keeps crashing", node: "n1", length: 20000 * ms},
		{what: "cut off", node: "n2", flaps: true, length: 20000 * ms},
		{what: "rolling upgrade", node: "n1"},
		{what: "outage", node: "n1", last: true},
	}}},
	{"an interrupted expiry renews no lease", "disks slow", schedule{518, layout{lockServers: 1, combined: true, leasesOnly: true, eager: true, recipe: "coprocesses", lease: 4000 * ms}, []step{
		{what: "worker", node: "n1", choices: 771703, patient: true, pause: 300 * ms},
		{what: "direct login stops or crashes", node: "n1", choices: 593041, patient: true, pause: 300 * ms},
		{what: "disks slow", node: "n1", patient: true, pause: 1000 * ms, delay: 466 * ms},
		{what: "mount", node: "lk1", choices: 538837, patient: true, pause: 100 * ms},
		{what: "node expired by the operator", node: "n1", choices: 671876, patient: true, pause: 300 * ms},
	}}},
	{"orphans wait for a boot", "orphan", schedule{1, layout{lockServers: 1, withSpare: true, lease: 4000 * ms}, []step{
		{what: "orphan", node: "n3", choices: 779047, patient: true, pause: 300 * ms},
		{what: "node added or removed", node: "n1", pause: 1000 * ms},
	}}},
	{"leases only, and the first configuration is lost", "entries lost", schedule{40507, layout{lockServers: 1, combined: true, leasesOnly: true, recipe: "coprocesses", lease: 12000 * ms}, []step{
		{what: "direct login stops or crashes", node: "n2", choices: 312569, patient: true},
		{what: "direct login", node: "n2", choices: 935398, lost: true, pause: 300 * ms},
		{what: "disks slow", node: "n2", patient: true, pause: 1000 * ms, delay: 563 * ms},
		{what: "blackout", node: "n2", choices: 809422, pause: 4000 * ms},
		{what: "failover", node: "lk1", choices: 407494, patient: true, last: true},
	}}},
	{"a blocked master stays for its own node", "new connections blocked", schedule{1, layout{lockServers: 3, combined: true, lease: 4000 * ms}, []step{
		{what: "new connections blocked", node: "lk1", at: atMaster, patient: true},
		{what: "locks on all nodes", node: "lk1", pause: 45000 * ms},
	}}},
	{"one server is left", "most disks lost", schedule{1, layout{lockServers: 3, combined: true, lease: 4000 * ms}, []step{
		{what: "lock", node: "lk1", patient: true, pause: 2000 * ms},
		{what: "most disks lost", node: "lk1", pause: 1000 * ms},
		{what: "all machines shut down", node: "lk1"},
	}}},
	{"watchdogs reset a machine while its server is being added", "reset by the watchdog", schedule{392525631, layout{
		lockServers: 3, combined: true, witness: true, watchdogs: true, eager: true, anyMajority: true, lease: 4000 * ms, searchTime: 143 * ms,
	}, []step{
		{what: "most disks lost", node: "lk2", choices: 531411, patient: true, pause: 10 * ms},
	}}},
	{"machines shut down before their view members", "member started", schedule{25000261, layout{
		lockServers: 3, combined: true, witness: true, shortLog: true, slowBoot: true, eager: true, lease: 12000 * ms, searchTime: 6 * ms,
	}, []step{
		{what: "view members", node: "n1", choices: 649852, pause: 8000 * ms},
		{what: "all machines shut down", node: "lk1", choices: 456374, patient: true, pause: 4000 * ms},
	}}},
	{"a lock server cannot write its log while another one reboots", "server stopped by itself", schedule{1, layout{lockServers: 3, lease: 12000 * ms}, []step{
		{what: "locks on all nodes", node: "n1", patient: true, pause: 1000 * ms},
		{what: "disk fails", at: "lk2", pause: 5000 * ms},
		{what: "machine off", at: "lk1", length: 500 * ms, pause: 1000 * ms},
		{what: "exit", node: "n1", pause: 5000 * ms},
	}}},
	{"a node dies while the writes of the witness hang", "server stopped by itself", schedule{33001969, layout{
		lockServers: 3, combined: true, witness: true, slowBoot: true, eager: true, distrustsReboots: true, lease: 12000 * ms, searchTime: 6 * ms,
	}, []step{
		{what: "crowd of jobs", node: "lk1", choices: 78920, pause: 300 * ms},
		{what: "disk hangs", node: "n1", choices: 909898, patient: true, pause: 1046 * ms},
		{what: "death", node: "lk1", choices: 296856, patient: true, last: true},
	}}},
	{"a new disk waits for a server that has logged out", "old disk started", schedule{336517393, layout{
		lockServers: 3, combined: true, witness: true, leasesOnly: true, slowBoot: true, withSpare: true, settings: `replace_servers = "auto"`,
		lease: 4000 * ms, searchTime: 56 * ms,
	}, []step{
		{what: "lock", node: "n1", choices: 207737, pause: 4000 * ms},
		{what: "direct login", node: "lk2", choices: 617965, pause: 100 * ms},
		{what: "disks slow", node: "n1", choices: 104578, patient: true, pause: 1000 * ms, delay: 1497 * ms},
		{what: "old disk returned", node: "n1", choices: 728964, pause: 10 * ms},
		{what: "clean reboot", node: "lk1", choices: 13850, patient: true},
	}}},
	{"a long lease of a rebooted lock server needs no operator", "fenced by the servers", schedule{672248446, layout{
		lockServers: 3, combined: true, slowBoot: true, anyMajority: true, keepsVote: true, distrustsReboots: true, lease: 4000 * ms, searchTime: 115 * ms,
	}, []step{
		{what: "long lease", node: "lk2", choices: 441368},
		{what: "all machines shut down", node: "n1", choices: 414616, patient: true, pause: 4000 * ms},
	}}},
	{"a lock server that runs during its settle time is not shown as off", "entries lost", schedule{3752, layout{
		lockServers: 3, methods: "cloud", stopTime: 6843 * ms, dlmMaster: "servers", withSpare: true, waitsForPause: true, powersOn: true, keepsVote: true,
		otherServerFencing: true, virtual: true, seesShutdown: true, lease: 4000 * ms, searchTime: 2355 * ms,
	}, []step{
		{what: "direct login", node: "n3", choices: 522384, lost: true, pause: 3000 * ms},
		{what: "long lease", node: "n2", choices: 210274, lost: true, pause: 100 * ms},
		{what: "manual lock", node: "n3", choices: 410500, lost: true, pause: 4000 * ms},
		{what: "withdrawal", node: "n3", choices: 287951, patient: true, pause: 100 * ms},
		{what: "DLM cut off", node: "n3", choices: 431420, patient: true, pause: 4000 * ms},
		{what: "system calls fail", node: "n3", choices: 40179, patient: true, pause: 1000 * ms},
		{what: "DLM cut off", node: "n3", choices: 35314, patient: true, pause: 1000 * ms},
		{what: "run directory full", node: "n3", choices: 434410, patient: true},
		{what: "disk fails", node: "n1", choices: 565091, patient: true, pause: 471 * ms},
	}}},
	{"a lost manual lock waits although the first login after the reboot is rejected", "entries lost", schedule{900039, layout{
		lockServers: 1, combined: true, methods: "pdu", numbered: true, waitsForPause: true, anyMajority: true, powersOn: true, otherServerFencing: true,
		distrustsReboots: true, lease: 4000 * ms, searchTime: 2221 * ms,
	}, []step{
		{what: "application cut off", node: "n2", choices: 195596, patient: true, pause: 100 * ms},
		{what: "orphan", node: "n1", choices: 632096, patient: true, lost: true, pause: 100 * ms},
		{what: "outage", node: "n1", choices: 343056, patient: true, pause: 6000 * ms},
		{what: "impatient calls", node: "lk1", choices: 955954, pause: 100 * ms},
	}}},
	{"the operator is not told to switch off the only lock server", "entries lost", schedule{901070, layout{
		lockServers: 1, combined: true, slowBoot: true, eager: true, otherServerFencing: true, virtual: true, lease: 4000 * ms, searchTime: 6 * ms,
	}, []step{
		{what: "application reset", node: "lk1", choices: 780701, patient: true, pause: 4000 * ms},
		{what: "lock", node: "lk1", choices: 919474, patient: true, pause: 4000 * ms},
		{what: "node stalled", node: "lk1", at: "lk1", choices: 502524, patient: true, lost: true, pause: 300 * ms},
		{what: "outage", node: "lk1", choices: 387998, patient: true, pause: 6000 * ms},
	}}},
	{"a minimum hold keeps only the lock of its job", "held job seen", schedule{1, layout{lockServers: 1, usualExpiry: true, lease: 15000 * ms}, []step{
		{what: "links delayed", node: "n1", at: "n1", patient: true, length: 30000 * ms, delay: 500 * ms},
		{what: "impatient jobs with a hold", node: "n1"},
	}}},
	{"a hold under a lease keeps only that lock", "held job seen", schedule{1, layout{lockServers: 1, leasesOnly: true, usualExpiry: true, lease: 15000 * ms}, []step{
		{what: "links delayed", node: "n1", at: "n1", patient: true, length: 30000 * ms, delay: 500 * ms},
		{what: "impatient jobs with a hold", node: "n1"},
	}}},
	{"a daemon that keeps restarting hides no crashed mount", "fenced by the servers", schedule{1, layout{lockServers: 1, lease: 4000 * ms}, []step{
		{what: "mount", node: "n1", patient: true, pause: 2000 * ms},
		{what: "mount crashes", node: "n1", pause: 300 * ms},
		{what: "daemon keeps crashing", node: "n1", choices: 718310},
	}}},
	{"a damaged record costs its application the locks", "SIGKILL", schedule{120000043, layout{lockServers: 1, lease: 12000 * ms, searchTime: 997 * ms}, []step{
		{what: "lock", node: "n1", choices: 119411, patient: true, pause: 1000 * ms},
		{what: "file damaged", node: "n1", choices: 628795, pause: 1000 * ms},
	}}},
	{"logouts overtake logins", "connections stall", schedule{7, layout{lockServers: 3, usualExpiry: true, lease: 40000 * ms}, []step{
		{what: "connections stall", node: "n1", at: "n1", patient: true, length: 30000 * ms, delay: 5500 * ms},
		{what: "crowd of jobs", node: "n1", choices: 7, pause: 3000 * ms},
		{what: "crowd of jobs", node: "n1", choices: 8, pause: 3000 * ms},
		{what: "impatient calls", node: "n1", choices: 7, pause: 3000 * ms},
		{what: "crowd of jobs", node: "n1", choices: 9, pause: 3000 * ms},
	}}},
	{"a slow disk delays each vote after an outage", "outage", schedule{1, layout{lockServers: 3, lease: 4000 * ms}, []step{
		{what: "disks slow", node: "n1", at: "lk1", patient: true, delay: 975 * ms},
		{what: "outage", node: "n1", choices: 190195, patient: true, last: true},
	}}},
	{"a node opens no connections after that for its heartbeats", "new connections blocked", schedule{1, layout{lockServers: 1, lease: 4000 * ms}, []step{
		{what: "locks on all nodes", node: "n1", choices: 185163, patient: true, pause: 1000 * ms},
		{what: "disk full", at: "lk1", length: 8000 * ms, pause: 100 * ms},
		{what: "server stopped", at: "lk1", length: 500 * ms, pause: 6000 * ms},
		{what: "new connections blocked", at: "n1", pause: 50000 * ms},
	}}},
	{"a daemon without its socket ends the sessions of its applications", "socket denied", schedule{1, layout{
		lockServers: 3, combined: true, lease: 4000 * ms,
	}, []step{
		{what: "job", node: "lk2", choices: 97854, patient: true, pause: 100 * ms},
		{what: "socket denied", node: "lk2"},
	}}},
	{"the new disk of a survivor is cut off with its first snapshot", "catch-up interrupted", schedule{1, layout{lockServers: 3, lease: 4000 * ms}, []step{
		{what: "lock", node: "n1", patient: true, pause: 1000 * ms},
		{what: "most disks lost", node: "n1", at: "lk1", pause: 20000 * ms},
		{what: "disk replaced", node: "n1", at: "lk1", choices: 2, patient: true, pause: 30000 * ms},
	}}},
	{"a removed server returns", "new disk admitted", schedule{1, layout{lockServers: 4, combined: true, lease: 4000 * ms}, []step{
		{what: "lock", node: "lk1", patient: true, pause: 2000 * ms},
		{what: "server removed and added", node: "lk1", pause: 60000 * ms}, // the operator sees the vote only at the next look
	}}},
	{"a spare replaces the master after a change of the password", "spare has taken over", schedule{1, layout{
		lockServers: 4, methods: "bmc", powersOn: true, lease: 4000 * ms,
	}, []step{
		{what: "fence password changed", node: "n1", patient: true},
		{what: "server removed and added", node: "n1", at: atMaster, choices: 3, pause: 10000 * ms},
		{what: "dead node removed", node: "n1"},
	}}},
	{"a single server gets two more", "new disk admitted", schedule{1, layout{lockServers: 3, founders: 1, combined: true, lease: 4000 * ms}, []step{
		{what: "locks on all nodes", node: "lk1", patient: true, pause: 30000 * ms},
	}}},
	{"a disk of five is replaced while another server is down", "disk wiped beside a missing server", schedule{1, layout{lockServers: 5, lease: 4000 * ms}, []step{
		{what: "server stopped", node: "n1", at: "lk5", patient: true, pause: 2000 * ms},
		{what: "disk replaced", node: "n1", at: "lk1", patient: true},
	}}},
	{"a standby's disk lies", "server noticed that its disk lies", schedule{1, layout{lockServers: 3, lease: 4000 * ms}, []step{
		{what: "value writers", node: "n1", patient: true, pause: 2000 * ms},
		{what: "disk lies", node: "n1", at: atStandby, choices: 1, patient: true, pause: 5000 * ms},
	}}},
	{"a disk is lost while entries are in doubt", "value block not valid", schedule{1, layout{lockServers: 3, lease: 4000 * ms}, []step{
		{what: "value writers", node: "n1", patient: true, pause: 2000 * ms},
		{what: "disk lost in a blackout", node: "n1", choices: 1, patient: true, pause: 30000 * ms},
	}}},
	{"disks forget each of their parts", "disk has older snapshots", schedule{1, layout{lockServers: 3, shortLog: true, lease: 4000 * ms}, []step{
		{what: "value writers", node: "n1", patient: true, pause: 2000 * ms},
		{what: "disk forgets", node: "n1", at: atStandby, choices: 0, patient: true, pause: 5000 * ms},
		{what: "disk forgets", node: "n1", at: atStandby, choices: 1, patient: true, pause: 5000 * ms},
		{what: "disk forgets", node: "n1", at: atStandby, choices: 2, patient: true, pause: 5000 * ms},
		{what: "disk forgets", node: "n1", at: atStandby, choices: 3, patient: true, pause: 5000 * ms},
	}}},
	{"a node resumes through a standby", "resume broken", schedule{1, layout{lockServers: 3, lease: 4000 * ms}, []step{
		{what: "value writers", node: "n1", patient: true, pause: 2000 * ms},
		{what: "resume broken", node: "n1", patient: true, pause: 1000 * ms},
		{what: "node behind a standby", node: "n1", length: 15000 * ms, pause: 8000 * ms},
		{what: "connections reset", node: "n1", at: "n1"},
	}}},
	{"a lost manual lock waits for the operator", "manual locks released", schedule{1, layout{lockServers: 1, lease: 4000 * ms}, []step{
		{what: "manual lock", node: "n1", choices: 1, patient: true, lost: true, pause: 1000 * ms},
		{what: "death", node: "n1", lost: true},
		{what: "manual lock", node: "n2", choices: 1, patient: true, pause: 60000 * ms},
	}}},
	{"a forgotten node is cut off", excuseEvent(secondWriter, "unknown node is not heard"), schedule{1, layout{lockServers: 1, lease: 4000 * ms}, []step{
		{what: "node added or removed", node: "n1", patient: true, lost: true, pause: 2000 * ms},
		{what: "lock", node: "n3", choices: 1, patient: true, lost: true, pause: 1000 * ms},
		{what: "cut off", node: "n3", at: "n3", lost: true},
	}}},
	{"a journal is not replayed before a late fence", "fenced by the servers", schedule{1, layout{lockServers: 1, lease: 4000 * ms}, []step{
		{what: "mount", node: "n1", choices: 1, patient: true, pause: 1000 * ms},
		{what: "mount", node: "n2", choices: 2, patient: true, pause: 1000 * ms},
		{what: "no fence route", node: "n1", at: "lk1", length: 15000 * ms},
		{what: "cut off", node: "n1", at: "n1", length: 30000 * ms, pause: 10000 * ms},
	}}},
}

func TestSimulation_fixedSchedules(t *testing.T) {
	for _, f := range fixedSchedules {
		t.Run(f.name, func(t *testing.T) { f.schedule.require(t, f.reaches) })
	}
}

// require fails the test if the schedule finds a fault, or does not reach an event.
func (s schedule) require(t *testing.T, reaches string) {
	campaign := &gulmtest.Campaign{}
	if taken, faults := s.run(t, campaign); len(faults) > 0 {
		t.Errorf("after the steps %q:\n%s", taken, strings.Join(faults, "\n"))
	}
	campaign.Sometimes.Require(t, reaches)
}
