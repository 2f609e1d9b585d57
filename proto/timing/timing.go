package timing

import (
	"fmt"
	"time"
)

const (
	// looksPerRate is how often in a heartbeat period the master looks for late nodes.
	looksPerRate = 4
	// minLook keeps the master from looking more often than is useful.
	minLook = 20 * time.Millisecond
	// minLateness is the scheduling delay that a master always tolerates of itself.
	minLateness = 250 * time.Millisecond

	// siblingShare, missingShare and lostShare divide the expiry time; see SiblingSilence,
	// MissingSilence and LostSilence.
	siblingShare = 8
	missingShare = 2
	lostShare    = 6

	// driftShare divides a lease; see LeaseRelease.
	driftShare = 100
	// LeaseMargin is how much longer the master waits. It covers a search for the job's processes, or a restart of the node daemon.
	LeaseMargin = 5 * time.Second

	// EndGrace is the longest time between SIGTERM and SIGKILL at a job's deadline, and EndShare its greatest share of the lease.
	EndGrace = 10 * time.Second
	EndShare = 5
	// StopGrace is the time that a job gets for an orderly stop. It is the default of systemd.
	StopGrace = 90 * time.Second

	// acksPerRate and maxAckPause are for AckPause.
	acksPerRate = 20
	maxAckPause = 100 * time.Millisecond

	// beatShiftShare is for NodeDeadlines.BeatShift, which has room for AckPause and a round to a majority.
	beatShiftShare = 8

	// stepAsideShare and maxStepAside are for StepAside, which stays far below the time after which a stalled disk is fatal.
	stepAsideShare = 12
	maxStepAside   = 2 * time.Second

	// ServerSlack is added to the age of a lock server's newest sign of life. The
	// master hears of a lock server through the replicated log only, whose messages
	// come at the log's pace and not at that of heartbeats.
	ServerSlack = time.Second

	// MinClockStep is the shortest time between two notes of how much time has passed, for
	// waits that outlast a master. It is what such a wait may lose when the master changes.
	MinClockStep = 2 * time.Second
	// clockSteps is how many notes a wait takes at first, maxClockStep the longest time
	// between two.
	clockSteps   = 20
	maxClockStep = time.Minute
)

// ClockStep returns after how long the master notes again how much time has passed, while so
// much is left of the shortest wait.
func ClockStep(left time.Duration) time.Duration {
	return min(max(left, 0)/clockSteps, maxClockStep)
}

// Expiry returns the silence after which the master expires a node.
func Expiry(heartbeatRate time.Duration, allowedMisses int) time.Duration {
	return heartbeatRate * time.Duration(allowedMisses+1)
}

// AllowedSilence returns how long the master waits for a session: the expiry time of
// its configuration, or the one that the node was told at login if that is longer. A
// node is therefore never expired earlier than it was promised.
func AllowedSilence(expiry, promised time.Duration) time.Duration { return max(expiry, promised) }

// LeaseEnd returns the silence after which a lease is over. It
// is at least the expiry time, so the holder has lost its locks by its own clock before.
func LeaseEnd(lease, expiry time.Duration) time.Duration { return max(lease, expiry) }

// JobDeadlines returns the silences of a node after which its jobs under a lease get SIGTERM and SIGKILL. The second leaves the
// margin that nodes keep for their own locks.
func JobDeadlines(lease, expiry time.Duration) (term, kill time.Duration) {
	kill = LeaseEnd(lease, expiry) - (expiry - LostSilence(expiry))
	return kill - min(EndGrace, kill/EndShare), kill
}

// FunctionDeadlines is JobDeadlines for a program that works under the lock itself, and learns of the loss by its context. Under a short
// lease, that is after the deadlines of a job. So these use up to half of the time that is left before LeaseRelease.
func FunctionDeadlines(lease, expiry time.Duration) (term, kill time.Duration) {
	term, kill = JobDeadlines(lease, expiry)
	lost := LostSilence(expiry)
	spare := (expiry - lost + LeaseMargin) / 2
	return max(term, lost+spare/2), max(kill, lost+spare)
}

// LeaseRelease returns the silence after which the master releases locks under a lease. That is at least LeaseMargin after the
// holder's job is to be killed, even if the holder's clock is 1 % slower than the master's. Without a lease it is the expiry time.
func LeaseRelease(lease, expiry time.Duration) time.Duration {
	if lease == 0 {
		return expiry
	}
	return LeaseEnd(lease+lease/driftShare, expiry) + LeaseMargin
}

// SiblingSilence returns how long another session of a node may have been silent when
// the master acknowledges a heartbeat at once. One silent session expires the whole
// node, so an acknowledgement is worth that much less than the expiry time:
//
//	NodeDeadlines.Lost < expiry - SiblingSilence
func SiblingSilence(expiry time.Duration) time.Duration { return expiry / siblingShare }

// LostSilence returns the silence after which a node has lost its locks by its own clock, at
// any heartbeat rate. Earlier no login may replace its incarnation:
//
//	NodeDeadlines.Lost <= LostSilence < expiry
func LostSilence(expiry time.Duration) time.Duration { return expiry - expiry/lostShare }

// MissingSilence returns the silence after which the master counts a node as missing, for
// the breaker. A live node sends a heartbeat in half of that time. Nodes that fail together are late within one
// heartbeat of each other, so all of them are missing when the first is expired:
//
//	2 x (NodeDeadlines.Beat + BeatShift) <= MissingSilence < expiry - NodeDeadlines.Beat
func MissingSilence(expiry time.Duration) time.Duration { return expiry / missingShare }

// AckPause returns how often the master asks a majority at most for the heartbeats that have come meanwhile. The
// pause makes the node's proof of life that much older:
//
//	NodeDeadlines.Beat + AckPause < NodeDeadlines.Jeopardy
func AckPause(heartbeatRate time.Duration) time.Duration {
	return min(heartbeatRate/acksPerRate, maxAckPause)
}

// LookPeriod returns how often the master looks for late nodes.
func LookPeriod(heartbeatRate time.Duration) time.Duration {
	return max(heartbeatRate/looksPerRate, minLook)
}

// Lateness returns how much later than planned a look of the master may come.
func Lateness(heartbeatRate time.Duration) time.Duration { return max(heartbeatRate/2, minLateness) }

// StallLimit returns how long the master's own process may have stood still without
// restarting all expiry timers: what looks like the silence of nodes may have been its
// own. With an expiry time of half a second or more, a stall that goes unnoticed makes no
// live node late:
//
//	StallLimit + NodeDeadlines.Beat < expiry
func StallLimit(heartbeatRate time.Duration) time.Duration {
	return LookPeriod(heartbeatRate) + Lateness(heartbeatRate)
}

// StepAside returns how long one write may block the master before it hands over to a standby with a healthy disk. If the
// expiry time leaves room for an election at all, as much time again remains for that, and for the nodes to find the new master:
//
//	NodeDeadlines.Beat + BeatShift + AckPause + 2 x StepAside <= NodeDeadlines.Jeopardy
func StepAside(expiry time.Duration) time.Duration {
	return min(max(expiry/stepAsideShare, minLateness), maxStepAside)
}

// NodeDeadlines are the times that a node keeps. Jeopardy and Lost count from before it
// sent the newest heartbeat that was acknowledged.
type NodeDeadlines struct {
	// Beat is the pause between two heartbeats. It begins with the acknowledgement if that comes within BeatShift: what the
	// master has acknowledged together comes together next time, and wakes it once.
	Beat, BeatShift time.Duration
	// Attach is after how long a new stream that is not attached yields to any other, and
	// Unanswered a stream whose heartbeats are not acknowledged. Both leave time to
	// try another server before Jeopardy.
	Attach, Unanswered time.Duration
	// Jeopardy is when the node's programs are told to start nothing new.
	Jeopardy time.Duration
	// Lost is when the node's programs are told that their locks are lost. What
	// remains until the expiry is for writes that are still under way.
	Lost time.Duration
}

// ForNode returns the deadlines of a node that was told this heartbeat rate and expiry
// time, or an error if the expiry time is shorter than the rate.
func ForNode(heartbeatRate, expiry time.Duration) (NodeDeadlines, error) {
	if heartbeatRate <= 0 || expiry < heartbeatRate {
		return NodeDeadlines{}, fmt.Errorf(
			"the servers' heartbeat rate is %v and expiry %v: expiry must not be shorter than the rate; correct cluster.ccs", heartbeatRate, expiry)
	}
	beat := min(2*heartbeatRate/3, expiry/4)

	// Half a heartbeat period is left for writes under way. The bound of a third keeps
	// Lost after Jeopardy if no heartbeat may be missed.
	margin := max(expiry/lostShare, min(heartbeatRate/2, expiry/3))

	return NodeDeadlines{
		Beat:       beat,
		BeatShift:  beat / beatShiftShare,
		Attach:     expiry / 4,
		Unanswered: beat + expiry/4,
		Jeopardy:   expiry / 2,
		Lost:       expiry - margin,
	}, nil
}
