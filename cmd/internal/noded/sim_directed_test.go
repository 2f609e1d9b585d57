//go:build e2e

package noded

import (
	"fmt"
	"testing"
	"time"

	"lock_gulmd/server/gulmtest"
)

// The first order comes 500 ms after its step, and SIGKILL ten seconds later. The faults fall before, on and between these.
func TestSimulation_endJob(t *testing.T) {
	for i, pause := range []time.Duration{100 * ms, 500 * ms, 501 * ms, 3000 * ms} {
		for _, faults := range [][2]string{{"failover", "daemon restart"}, {"daemon restart", "failover"}} {
			t.Run(fmt.Sprint(faults[0], " after ", pause), func(t *testing.T) {
				schedule{uint64(i), layout{lockServers: 3, lease: 12000 * ms}, []step{
					{what: "job ended by the operator", node: "n1", choices: uint64(i), patient: true, pause: pause},
					{what: faults[0], node: "n1", pause: 4000 * ms},
					{what: faults[1], node: "n1", patient: true, pause: 20000 * ms},
				}}.require(t, "order repeated after the lock has moved")
			})
		}
	}
}

// TestSimulation_leaders is TestSimulation_anySteps with an election in every schedule.
func TestSimulation_leaders(t *testing.T) {
	campaign := gulmtest.NewCampaign(t)
	campaign.Expect("leader seen")
	for seed := range campaign.Seeds(max(3, *schedules/4)) {
		s := drawSchedule(seed)
		s.layout.recipe = "leaders"
		if _, faults := s.run(t, campaign); len(faults) > 0 {
			s.report(t, faults)
		}
	}
}

func TestSimulation_knownOutages(t *testing.T) {
	for _, o := range outageSchedules {
		t.Run(o.name, func(t *testing.T) {
			if o.excuse == "" {
				o.schedule.require(t, "defect left")
			} else {
				o.schedule.require(t, excuseEvent(standstill, o.excuse))
			}
		})
	}
}
