package ccs

import (
	"fmt"
	"strings"
	"testing"
)

func TestWatchdog_WarnsOfASingleServer(t *testing.T) {
	for _, agent := range []string{"fence_watchdog", "fence_apc"} {
		for _, servers := range []int{1, 3} {
			cfg, err := Parse(fencedBy(servers, fmt.Sprintf("d { agent = %q }", agent), "d { }"))
			if err != nil {
				t.Fatal(err)
			}
			warnings := fmt.Sprint(cfg.Warnings())
			if strings.Contains(warnings, "reset the nodes that hold locks, after at most") != (agent == "fence_watchdog" && servers == 1) {
				t.Errorf("%s, %d servers: %s", agent, servers, warnings)
			}
		}
	}
}
