package rpc

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/rpc/status"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/retained"
)

// hasNoOrphans reports whether no ended process has left locks to the node. It is false for "".
func (e *Edge) hasNoOrphans(node string) (none bool) {
	if node == "" {
		return false
	}
	e.cfg.Machine.View(func(s *state.State) {
		none = !s.Retained().Awaits(node, retained.Adoption|retained.Boot)
	})
	return none
}

// watchdogResets returns, as the end of a refusal, which machines would be reset without quorum; "" for none.
func (e *Edge) watchdogResets() string {
	var resets []string
	e.cfg.Machine.View(func(s *state.State) {
		for _, x := range s.Members().Sessions() {
			if !x.Watchdog.IsArmed() || x.Expired {
				continue
			}
			latest := timing.LostSilence(status.Millis(x.Expiry)) + status.Millis(x.Watchdog.ResetMs)
			text := fmt.Sprintf("%s after at most %v", x.Node, latest.Round(time.Second))
			if x.FeedsIdle {
				text += " unless it is idle"
			}
			resets = append(resets, text)
		}
	})
	if len(resets) == 0 {
		return ""
	}
	slices.SortFunc(resets, strings.Compare)
	return "; without quorum their watchdogs RESET these machines: " + list(resets)
}
