package timing

import "time"

// Tolerance has the longest interruptions that cancel no application and fence no machine, whenever they begin. They hold for a
// node with one process that sends heartbeats, in a cluster that otherwise acknowledges them within NodeDeadlines.BeatShift.
type Tolerance struct {
	// Stall is for a machine or a process that stands still.
	Stall time.Duration
	// Outage is for a network that drops all packets of the machine. It is at most Stall.
	Outage time.Duration
}

// ToleranceOf returns the tolerance for a heartbeat rate and an expiry time, rounded down to a tenth of a second. It is zero for
// settings that ForNode rejects.
func ToleranceOf(heartbeatRate, expiry time.Duration) Tolerance {
	d, err := ForNode(heartbeatRate, expiry)
	if err != nil {
		return Tolerance{}
	}
	retry := ForRetry(expiry)
	// The proof of life is oldest just before an acknowledgement. Afterwards the node may have to notice that the master has changed.
	stall := d.Lost - (d.Beat + 2*d.BeatShift) - retry.Answer
	// TCP retransmits later and later, so the node returns with its next search. The present one may just have begun in vain.
	outage := stall - retry.Locate - (retry.PauseMax - retry.Answer)
	const unit = 100 * time.Millisecond
	return Tolerance{max(stall, 0).Truncate(unit), max(outage, 0).Truncate(unit)}
}
