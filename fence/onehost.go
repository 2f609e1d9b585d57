package fence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// KeyNeverMigrated is the parameter by which an operator declares that a guest never runs on a host that the device does not
// see. It is read by the runner and not sent.
const KeyNeverMigrated = "never_migrated"

// OneHostRemedy says what to do about a step for which MayMissGuest holds.
const OneHostRemedy = `set ` + KeyNeverMigrated + ` = "yes" on the device if the guest never runs on a host that it does not see, ` +
	`or use an agent that sees all hosts`

// ErrMayRunElsewhere is the result of a power-on that has left a guest alone; see Plan.StillOff. A retry would do the same.
var ErrMayRunElsewhere = errors.New("the guest may run on another host")

// oneHost are the agents that ask the hypervisor of a single host. That keeps the definition of a guest which has left, reports
// it as off, and starts a second copy on request. fence_virtd can ask several hosts, but takes the first that has a definition.
const oneHost = "vbox virsh virt xvm"

// MayMissGuest reports whether the step's device may report a guest as off while that runs on another host. The agent behind a
// wrapper is known only in a refined plan.
func (s Step) MayMissGuest() bool {
	if s.declares(KeyNeverMigrated) {
		return false
	}
	agent := s.stockName(Metadata{name: s.describedAs})
	name, isStock := strings.CutPrefix(agent, "fence_")
	isListed := isStock && slices.Contains(strings.Fields(oneHost), name)
	// Nothing says how many hosts a virtual BMC or a site's own agent sees.
	isUnknown := s.Declared == KindHypervisor && KindOf(agent) != KindHypervisor
	return isListed && !s.Command || isUnknown
}

// mayRunElsewhere returns the reason why an outlet that is off proves nothing, with the remedy.
func mayRunElsewhere(s Step, status Attempt) string {
	found := fmt.Sprintf("outlet %v reports off", s.Outlet())
	if status.Outcome == OutcomeUnknown { // the device's reply says what to repair
		found = status.Reason
	}
	return found + "; the guest may run on another host, so it is not started here: " + OneHostRemedy
}

// forgetFailedOff follows an off that has failed, which still counts if the guest is off by now.
func (rd *round) forgetFailedOff(ctx context.Context, method string, s Step, off Attempt) {
	if rd.awaitsOff(s) && ctx.Err() == nil && (off.sentNothing() || rd.readPower(ctx, method, s) != PowerOff) {
		rd.forgetOff(ctx, method, s)
	}
}

// forgetOff ends a round that has not seen the guest stop. That may leave the host before the next round, so a later report of
// off must not count as the effect of an off that was sent so far.
func (rd *round) forgetOff(ctx context.Context, method string, s Step) {
	if rd.awaitsOff(s) && ctx.Err() == nil { // a deposed master cannot record anything
		rd.warnUnrecorded(method, s, rd.setOff(ctx, s, OffSent))
	}
}
