// Package joblife decides when a job is signalled, and why. It has no clock and makes no call: the node daemon and its guard feed it
// events, and carry out its actions.
//
// Its invariants, which search_test.go checks for all orders of events:
//
//   - A job gets no signal without an order or a deadline, and its phase never goes back.
//   - The first look after a deadline kills. No order postpones a deadline, and no renewal of a lease cancels a kill that has begun.
//   - No process gets SIGTERM twice, and the reason is announced before the first signal.
package joblife

import (
	"cmp"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

// Reason says why a job is ended.
type Reason = gulmv1.KillReason

// The reasons.
const (
	LeaseExpiring = gulmv1.KillReason_KILL_REASON_LEASE
	SessionOver   = gulmv1.KillReason_KILL_REASON_SESSION_OVER
	MaxTimeOver   = gulmv1.KillReason_KILL_REASON_MAX_TIME
	ShuttingDown  = gulmv1.KillReason_KILL_REASON_SHUTDOWN
	Unsupervised  = gulmv1.KillReason_KILL_REASON_NO_DAEMON
	RecordDamaged = gulmv1.KillReason_KILL_REASON_DAMAGED_RECORD
	LockLost      = gulmv1.KillReason_KILL_REASON_LOCK_IN_DOUBT
	ByOperator    = gulmv1.KillReason_KILL_REASON_OPERATOR
	StayedStopped = gulmv1.KillReason_KILL_REASON_STOPPED
	StopTimedOut  = gulmv1.KillReason_KILL_REASON_STOP_TIMEOUT
)

// Phase says which signals a job has had. The values are stored, and a later one is stronger.
type Phase uint8

// The phases.
const (
	// Running: it has had none.
	Running Phase = iota
	// Stopping: its command has had SIGTERM, and may stop the other processes itself.
	Stopping
	// Warned: all its processes have had SIGTERM. Those that start later are taken to clean up, and get none.
	Warned
	// Killed: it gets SIGKILL until no process is left.
	Killed
)

// Job is the life of one job. The zero value runs.
type Job struct {
	Phase Phase `json:"phase,omitempty"`
	// Reason is the one that was announced first, 0 for none.
	Reason Reason `json:"reason,omitempty"`
	// KillAt is the time since boot at which its grace period ends, and KillFor the reason then. Both are set in Stopping and Warned.
	KillAt  time.Duration `json:"kill_at,omitempty"`
	KillFor Reason        `json:"kill_for,omitempty"`
	// Order is the strongest one so far. It stays, since the job may have no process yet.
	Order Order `json:"order,omitzero"`
}

// Event is an Order or a Look.
type Event interface{ apply(Job) (Job, Actions) }

// Step returns the job after an event, and what is to be done.
func (j Job) Step(e Event) (Job, Actions) { return e.apply(j) }

// Actions are carried out in the order of their fields.
type Actions struct {
	// Announce is a reason to tell, 0 for none.
	Announce Reason
	Signal   Signal
	// Search: processes may be left that only a search for the lock descriptor finds.
	Search bool
}

// Signal says who gets which signal.
type Signal uint8

// The signals.
const (
	NoSignal Signal = iota
	// TermCommand is SIGTERM for the command.
	TermCommand
	// TermRest is SIGTERM for all processes but the command.
	TermRest
	// TermAll is SIGTERM for all processes.
	TermAll
	// TermFound is SIGTERM for the processes of Look.Found.
	TermFound
	// KillAll is SIGKILL for all processes.
	KillAll
)

// Order asks for a phase, which the next Look enters. With Running the reason is only announced, and without a reason nothing is.
type Order struct {
	Reason Reason `json:"reason,omitempty"`
	Phase  Phase  `json:"phase,omitempty"`
}

func (o Order) apply(j Job) (Job, Actions) {
	if o.Phase > j.Order.Phase {
		j.Order = Order{Reason: cmp.Or(o.Reason, j.Order.Reason), Phase: o.Phase}
	} else if j.Order.Reason == 0 {
		j.Order.Reason = o.Reason
	}
	return j, Actions{}
}

// Terms are the deadlines of a job. Each is 0 for none.
type Terms struct {
	// Term and Kill are the silences of the node at which its lease demands SIGTERM and SIGKILL.
	Term time.Duration `json:"term,omitempty"`
	Kill time.Duration `json:"deadline,omitempty"`
	// Until is the time since boot at which its maximum run time ends.
	Until time.Duration `json:"until,omitempty"`
}

// Earliest returns the terms of a job that must keep both.
func (t Terms) Earliest(other Terms) Terms {
	earlier := func(a, b time.Duration) time.Duration { return min(cmp.Or(a, b), cmp.Or(b, a)) }
	return Terms{earlier(t.Term, other.Term), earlier(t.Kill, other.Kill), earlier(t.Until, other.Until)}
}

// Moment is what the clocks say about a job.
type Moment struct {
	Terms
	// Now is the time since boot, and Silence the age of the node's newest acknowledged heartbeat.
	Now, Silence time.Duration
	// IsSessionOver: the node no longer has the session in which the job got its lock.
	IsSessionOver bool
}

// Left says which processes a job has.
type Left uint8

// What can be left.
const (
	// Nothing is known to run. The command may not have started yet.
	Nothing Left = iota
	// Unknown: a call has failed, so SIGTERM might miss processes.
	Unknown
	// Rest: the command has exited, and other processes have not.
	Rest
	// Command: the command runs.
	Command
)

// Look is a survey of the job's processes.
type Look struct {
	Moment
	Left Left
	// Found: a search has added processes since the last look.
	Found bool
	// IsWarnedByOther: the other one of daemon and guard has announced the end of the job, and has sent SIGTERM.
	IsWarnedByOther bool
}

// demand is what orders and deadlines ask of a job together.
type demand struct {
	Order
	// killAt and killFor are as in Job.
	killAt  time.Duration
	killFor Reason
}

func (d *demand) raise(o Order) {
	if o.Phase > d.Phase {
		d.Order = o
	}
}

func (d *demand) allow(until time.Duration, reason Reason) {
	if d.killAt == 0 || until < d.killAt {
		d.killAt, d.killFor = until, reason
	}
}

// demand counts a grace period from now: the job may not have been looked at for long.
func (j Job) demand(m Moment) demand {
	d := demand{Order: j.Order, killAt: j.KillAt, killFor: j.KillFor}
	switch j.Order.Phase {
	case Stopping:
		d.allow(m.Now+timing.StopGrace, StopTimedOut)
	case Warned:
		d.allow(m.Now+timing.EndGrace, StopTimedOut)
	}
	if m.IsSessionOver {
		d.raise(Order{SessionOver, Killed})
	}
	switch {
	case m.Kill == 0:
	case m.Silence >= m.Kill:
		d.raise(Order{LeaseExpiring, Killed})
	case m.Silence >= m.Term:
		d.raise(Order{LeaseExpiring, Warned})
		d.allow(m.Now+m.Kill-m.Silence, LeaseExpiring)
	}
	if m.Until != 0 && m.Now >= m.Until {
		d.raise(Order{MaxTimeOver, Warned})
		d.allow(m.Now+timing.EndGrace, MaxTimeOver)
	}
	if j.KillAt != 0 && m.Now >= j.KillAt {
		d.raise(Order{j.KillFor, Killed})
	}
	d.Reason = cmp.Or(d.Reason, j.Reason) // its cause may have passed
	return d
}

// IsOverdue reports whether the clocks alone ask for a signal.
func (m Moment) IsOverdue() bool { return Job{}.demand(m).Phase != Running }

// IsDue reports whether a Look could change the job or signal it, if no search has found anything. A survey costs system calls, and this does not.
func (j Job) IsDue(m Moment) bool {
	d := j.demand(m)
	switch j.Phase {
	case Running:
		return d.Phase != Running || d.Reason != 0 && j.Reason == 0
	case Warned:
		return d.Phase == Killed || d.killAt != j.KillAt
	}
	return true // the command may have exited, or a process may have escaped SIGKILL
}

func (l Look) apply(j Job) (Job, Actions) {
	d := j.demand(l.Moment)
	next := max(j.Phase, d.Phase)
	// The lock descriptor is the session's, and an application ends its commands one by one.
	isForSession := d.Reason != 0 && d.Reason != LockLost
	switch {
	case l.Left == Nothing:
		return j, Actions{Search: next != Running && isForSession}
	case l.Left == Unknown && next != Killed:
		return j, Actions{}
	case next == Stopping && (l.Left == Rest || l.IsWarnedByOther):
		next = Warned
	}

	actions := Actions{Announce: j.announcement(d.Reason, next), Signal: signal(j.Phase, next, l.Found), Search: next != j.Phase && isForSession}
	if j.Phase != Killed {
		j.Reason = cmp.Or(j.Reason, d.Reason)
	}
	if l.IsWarnedByOther {
		actions.Announce = 0
		if next != Killed {
			actions.Signal = NoSignal
		}
	}
	j.Phase, j.KillAt, j.KillFor = next, d.killAt, d.killFor
	return j, actions
}

// announcement returns what is told when a job enters a phase. Whoever has asked for a stop learns that it took SIGKILL.
func (j Job) announcement(reason Reason, next Phase) Reason {
	wasAskedToStop := j.Reason == ByOperator || j.Reason == ShuttingDown
	if j.Phase != Killed && (j.Reason == 0 || wasAskedToStop && next == Killed) {
		return reason
	}
	return 0
}

func signal(from, to Phase, found bool) Signal {
	switch {
	case to == Killed:
		return KillAll
	case from == Warned && found:
		return TermFound
	case from == to:
		return NoSignal
	case to == Stopping:
		return TermCommand
	case from == Stopping:
		return TermRest
	}
	return TermAll
}
