//go:build e2e

package noded

import "testing"

// machineSchedules are fixedSchedules for fence agents, kernels and system calls.
var machineSchedules = []struct {
	name, reaches string
	schedule      schedule
}{
	{"the copy of a machine is no reboot", "machine copied", schedule{1, layout{lockServers: 1, methods: "hypervisor", powersOn: true, virtual: true, lease: 4000 * ms}, []step{
		{what: "locks on all nodes", node: "n1", patient: true, pause: 12000 * ms},
		{what: "machine copied", node: "n1", pause: 8000 * ms},
	}}},
	{"a machine that stops slowly is fenced", "round of a fence failed", schedule{1, layout{
		lockServers: 1, methods: "cloud", stopTime: 6000 * ms, powersOn: true, virtual: true, lease: 4000 * ms,
	}, []step{
		{what: "locks on all nodes", node: "n1", patient: true, pause: 12000 * ms},
		{what: "machine frozen", node: "n1", choices: 1, length: 60000 * ms},
	}}},
	{"a saved machine is resumed before its off", "saved machine resumed", schedule{1, layout{
		lockServers: 1, methods: "hypervisor", powersOn: true, virtual: true, lease: 4000 * ms,
	}, []step{
		{what: "locks on all nodes", node: "n1", patient: true, pause: 12000 * ms},
		{what: "machine frozen", node: "n1", choices: 6, length: 60000 * ms},
	}}},
	{"a failed look at a process is not its exit", "system calls fail", schedule{1, layout{lockServers: 1, lease: 12000 * ms}, []step{
		{what: "mount", node: "n1", patient: true, pause: 1000 * ms},
		{what: "system calls fail", node: "n1", choices: 4, length: 2000 * ms, pause: 8000 * ms},
	}}},
	{"a lease stays lapsed", "lease has lapsed", schedule{1, layout{lockServers: 1, leasesOnly: true, lease: 4000 * ms}, []step{
		{what: "contested lease that is watched", node: "n1", patient: true, pause: 1000 * ms},
		{what: "server stopped", node: "n1", length: 6000 * ms, pause: 10000 * ms},
	}}},
	{"a takeover is repeated", "mounted with dlm_master nodes", schedule{1, layout{lockServers: 1, dlmMaster: "nodes", lease: 4000 * ms}, []step{
		{what: "mount", node: "n1", patient: true, pause: 3000 * ms},
		{what: "system calls fail", node: "n1", choices: 1, length: 1500 * ms, pause: 2000 * ms},
		{what: "run directory full", node: "n2", choices: 6, length: 1500 * ms, pause: 2000 * ms},
		{what: "system calls fail", node: "n1", choices: 2, length: 1500 * ms, pause: 2000 * ms}, // also those for files
	}}},
	{"a journal is replayed after a withdrawal and a death", "journal replayed", schedule{1, layout{lockServers: 3, dlmMaster: "servers", lease: 4000 * ms}, []step{
		{what: "mount", node: "n1", patient: true, pause: 5000 * ms},
		{what: "withdrawal", node: "n1", pause: 100 * ms},
		{what: "daemon restart", node: "n1", pause: 10000 * ms},
		{what: "death", node: "n2"},
	}}},
	{"the fcntl locks of a former mount do not return", "fcntl lock granted", schedule{1, layout{lockServers: 1, dlmMaster: "nodes", lease: 4000 * ms}, []step{
		{what: "mount", node: "n1", patient: true, pause: 3000 * ms},
		{what: "withdrawal", node: "n2", pause: 15000 * ms}, // n1 has all services from here on
		{what: "withdrawal", node: "n1", pause: 15000 * ms},
		{what: "withdrawal", node: "n2", pause: 100 * ms},
		{what: "daemon restart", node: "n2", pause: 25000 * ms},
	}}},
}

func TestSimulation_machineSchedules(t *testing.T) {
	for _, f := range machineSchedules {
		t.Run(f.name, func(t *testing.T) { f.schedule.require(t, f.reaches) })
	}
}
