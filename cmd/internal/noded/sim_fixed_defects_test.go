//go:build e2e

package noded

import (
	"fmt"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

// usualLayouts are that of the quick start, two nodes with a witness, and dedicated lock servers.
var usualLayouts = map[string]layout{
	"combined":  {lockServers: 3, combined: true},
	"witness":   {lockServers: 3, combined: true, witness: true},
	"dedicated": {lockServers: 3},
}

// inUsualLayouts plays steps with the default expiry time. The gate takes only the layout of the quick start.
func inUsualLayouts(t *testing.T, reaches string, steps func(node string) []step) {
	for name, l := range usualLayouts {
		t.Run(name, func(t *testing.T) {
			if name != "combined" {
				proctest.Long(t)
			}
			l.usualExpiry, l.slowBoot, l.lease = true, true, 12*time.Second
			schedule{1, l, steps(l.nodeNames()[0])}.require(t, reaches)
		})
	}
}

// TestSimulation_bearableDefects: each is as bad as the manual allows. A lock server stops afterwards, which is harmless if the status says so.
func TestSimulation_bearableDefects(t *testing.T) {
	defects := []step{{what: "no fence route", at: atMaster}, {what: "links delayed", at: atAll, delay: time.Second}, {what: "disks slow", at: atAll, delay: 1500 * ms}}
	for _, at := range []string{atMaster, atStandby} {
		defects = append(defects,
			step{what: "links delayed", at: at, delay: time.Second}, step{what: "disks slow", at: at, delay: 1500 * ms},
			step{what: "large packets dropped", at: at}, step{what: "new connections blocked", at: at})
	}
	for i, defect := range defects {
		t.Run(defect.what+" at "+defect.at, func(t *testing.T) {
			if i > 1 {
				proctest.Long(t)
			}
			defect.length, defect.pause = noticeTime+15*time.Second, noticeTime
			inUsualLayouts(t, defect.what, func(node string) []step {
				defect.node = node
				return []step{
					{what: "locks on all nodes", node: node, patient: true, pause: 5 * time.Second},
					defect,
					{what: "server stopped", node: node, length: 10 * time.Second},
				}
			})
		})
	}
}

func TestSimulation_nodeDiesWhileTheMasterCannotFence(t *testing.T) {
	inUsualLayouts(t, "fenced by the servers", func(node string) []step {
		return []step{
			{what: "locks on all nodes", node: node, patient: true, pause: 5 * time.Second},
			{what: "no fence route", node: node, at: atMaster},
			{what: "death", node: node, last: true},
		}
	})
}

func TestSimulation_shutdownBesideADeadServer(t *testing.T) {
	inUsualLayouts(t, "clean reboot", func(node string) []step {
		return []step{
			{what: "locks on all nodes", node: node, patient: true, pause: 5 * time.Second},
			{what: "server stopped", node: node, at: "lk1", length: time.Minute, pause: 10 * time.Second},
			{what: "clean reboot", node: node},
		}
	})
}

// TestSimulation_outageWithADefectiveMinority: a Raft port is closed in one direction for odd choices, and in the other for even ones.
func TestSimulation_outageWithADefectiveMinority(t *testing.T) {
	proctest.Long(t)
	defects := []step{{what: "machine off"}, {what: "Raft port closed", choices: 1}, {what: "Raft port closed", choices: 2}, {what: "disks slow", delay: 8 * time.Second}}
	for _, servers := range []int{3, 4, 5} {
		for i, defect := range defects {
			t.Run(fmt.Sprint(servers, " servers, defect ", i), func(t *testing.T) {
				defect.node, defect.at, defect.pause = "lk1", atStandby, 2*time.Second
				schedule{1, layout{lockServers: servers, combined: true, lease: 4000 * ms}, []step{
					{what: "locks on all nodes", node: "lk1", patient: true, pause: 2 * time.Second},
					defect,
					{what: "outage", node: "lk1", last: true},
				}}.require(t, "defect left")
			})
		}
	}
}

// TestSimulation_handoverDuringPossibleLogLoss: three of five lock servers elect a master, a fourth returns, and the fifth stays off.
func TestSimulation_handoverDuringPossibleLogLoss(t *testing.T) {
	proctest.Long(t)
	for _, defect := range []step{{what: "no fence route"}, {what: "client port closed"}, {what: "disks slow", delay: 1500 * ms}, {what: "node expired by the operator"}} {
		t.Run(defect.what, func(t *testing.T) {
			defect.node, defect.at, defect.pause = "lk1", atMaster, time.Minute
			schedule{1, layout{lockServers: 5, combined: true, usualExpiry: true, slowBoot: true, lease: 12000 * ms}, []step{
				{what: "locks on all nodes", node: "lk1", patient: true, pause: 2 * time.Second},
				{what: "machine off", node: "lk1", at: "lk5"},
				{what: "machine off", node: "lk1", at: "lk4", length: 15 * time.Second},
				{what: "outage", node: "lk1", choices: 1, pause: 20 * time.Second},
				defect,
			}}.require(t, "new master during possible log loss")
		})
	}
}
