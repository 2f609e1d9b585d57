package fence

import (
	"context"
	"time"

	"lock_gulmd/proto/host"
)

// Hooks follow a round over a plan. Each may be nil. They are called one at a time, and
// Fence waits for them.
type Hooks struct {
	// Begin is called right before an agent is started that may cut the node
	// off, once its device is free, so that the caller can record it first. The
	// agent is started only while the permit is good, and not after an error.
	Begin func(ctx context.Context, a Attempt) (Permit, error)
	// Off is called before Begin if that changes the grade of an outlet's off, and with each later change, also while the agent runs. The
	// caller passes the grades to the later rounds of the fence in Plan.Offs. After an error before Begin the agent is not started.
	Off func(ctx context.Context, o Outlet, off Off) error
	// Confirm is called when all steps of a method have succeeded, before any power-on. Its error fails the method.
	Confirm func(ctx context.Context, m Method) error
	// End is called with each attempt as it ends, before the round goes on.
	End func(Attempt)
	// Seen is called with each answer of a device's status action.
	Seen func(Sighting)
	// Trust returns what is known of an outlet. Without it every outlet counts as
	// TrustSeen.
	Trust func(Outlet) Trust
	// DeferPowerOn ends the round at the proof. The caller switches the node on; see PowerSwitcher.
	DeferPowerOn bool
}

// Trust is what is known of an outlet's reports about a node.
type Trust int

// The grades of trust.
const (
	// TrustUnknown: the outlet has never reported on for the node. An off is
	// believed if the outlet is seen to go from on to off, or cannot be asked; an
	// outlet that was off already proves nothing.
	TrustUnknown Trust = iota
	// TrustSeen: it has reported on for the node, so it is the node's outlet. For SBD:
	// the node's sbd has answered a ping in the present incarnation.
	TrustSeen
	// TrustWrong: it reported off while the node lived. It is not the node's
	// outlet, or not its only one; it is not used.
	TrustWrong
)

// Power is the power that an outlet reports. The strings are kept in records: they
// are never changed, only added to.
type Power string

// The answers.
const (
	PowerOn  Power = "on"
	PowerOff Power = "off"
	// PowerNone means that there was no answer, or none that says on or off.
	PowerNone Power = "no answer"
	// PowerAnswers means that the device answers but has no status action.
	PowerAnswers Power = "answers"
	// PowerUntested means that nothing short of a fence shows whether the step works.
	PowerUntested Power = "not tested"
)

// Sighting is what an outlet said when it was asked.
type Sighting struct {
	// Node is the machine behind the outlet, as the configuration has it.
	Node string
	// Method and Agent are the names from the plan.
	Method, Agent string
	// Outlet is which one was asked.
	Outlet Outlet
	// Power is the answer.
	Power Power
	// Cut: the outlet is off because the fence has just cut the node's access by it. The
	// machine runs on; see Rehearser.Reopen.
	Cut bool
	// Answered: the node's sbd has answered a ping.
	Answered bool
	// Start is when it was asked, by the wall clock, for people.
	Start time.Time
	// Duration is how long the answer took.
	Duration time.Duration
	// Reason says why there was no answer, or no test. No secrets.
	Reason string
}

// Permit lets agents be started for a short while, measured by a clock that runs
// on while processes are stopped and machines sleep. The zero value lets them be
// started at any time.
type Permit struct {
	until time.Duration // since the machine was started
	// deadline is the same moment by the clock of package time.
	deadline time.Time
}

// PermitFor returns a permit that is good for d from now on. If it depends on a
// verification, it must be taken before the verification begins.
func PermitFor(d time.Duration) Permit {
	return Permit{until: sinceBoot() + d, deadline: time.Now().Add(d)}
}

// sinceBoot is host.SinceBoot. Without that clock no permit would expire.
func sinceBoot() time.Duration {
	now := host.SinceBoot()
	if now == 0 {
		panic("fence: the clock since boot cannot be read")
	}
	return now
}

// CheckAt returns an error if the permit has expired at now. It is for a Fencer that runs in simulated time. One
// that switches real machines must not rely on it: the clock of package time stops while the machine sleeps.
func (p Permit) CheckAt(now time.Time) error {
	if p.deadline.IsZero() || !now.After(p.deadline) {
		return nil
	}
	return errPermitExpired(now.Sub(p.deadline))
}

// overdue returns how long ago the permit expired, 0 if it is good.
func (p Permit) overdue() time.Duration {
	if p.until == 0 {
		return 0
	}
	return max(sinceBoot()-p.until, 0)
}

func (h *Hooks) end(a Attempt) {
	if h.End != nil {
		h.End(a)
	}
}

func (h *Hooks) seen(s Sighting) {
	if h.Seen != nil {
		h.Seen(s)
	}
}

func (h *Hooks) trust(o Outlet) Trust {
	if h.Trust == nil {
		return TrustSeen
	}
	return h.Trust(o)
}
