package heartbeat

import "time"

// RunningTime returns how long this server has run since the term began, without the
// time in which it stood still. It may go back by up to stallLimit, when that turns out
// to have been part of a stall.
func (b *Beats) RunningTime() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.runningTimeAt(time.Now())
}

// runningTimeAt is for callers that hold mu.
func (b *Beats) runningTimeAt(now time.Time) time.Duration {
	if sincePulse := now.Sub(b.pulse); sincePulse <= b.stallLimit {
		return b.ran + sincePulse
	}
	return b.ran
}

// LastHeardAt returns when any of the given sessions was last heard of, in running time.
func (b *Beats) LastHeardAt(all []uint64) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	at := b.runningTimeAt(now)
	if stalled := now.Sub(b.pulse) > b.stallLimit; stalled || len(all) == 0 {
		return at
	}

	silent := now.Sub(b.contact(all[0]).timer)
	for _, s := range all[1:] {
		silent = min(silent, now.Sub(b.contact(s).timer))
	}
	return max(at-max(silent, 0), 0)
}
