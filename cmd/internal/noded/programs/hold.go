package programs

import (
	"errors"
	"slices"
	"time"

	"lock_gulmd/proto/gulmerr"
)

// minHold is the minimum time for which the locks of a job stay held after its start; see client.WithMinHold.
type minHold struct {
	// Since is the time since boot at which the job started, so that it means the same to the daemon's next process.
	Since time.Duration `json:"since"`
	// For is 0 without a hold.
	For time.Duration `json:"for"`
}

// left returns how long the hold still lasts at a time since boot: 0 to For.
func (h minHold) left(now time.Duration) time.Duration {
	if h.For == 0 {
		return 0
	}
	return max(h.For-max(now-h.Since, 0), 0)
}

// setHold records the hold of a program. After an error it keeps the earlier one.
func (p *Programs) setHold(r *Record, h minHold) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.LoggedOut || p.byID[r.LoginID] != r {
		return ErrLoggedOut
	}
	earlier := r.Hold
	r.Hold = h
	if err := p.save(r); err != nil {
		r.Hold = earlier
		return p.recordError("the minimum hold time", err)
	}
	return nil
}

// holdLeft returns how long the locks of a program must still stay held.
func (p *Programs) holdLeft(r *Record) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.Order.Reason != 0 { // the lock is to move
		return 0
	}
	return r.Hold.left(p.kernel.Uptime())
}

// HoldForServers returns the milliseconds for which the servers are to retain the locks of a program after its logout.
func (p *Programs) HoldForServers(r *Record) int64 {
	left := p.holdLeft(r)
	if left%time.Millisecond != 0 { // the hold must not end early
		return left.Milliseconds() + 1
	}
	return left.Milliseconds()
}

// rejectsHold reports whether a logout has failed because the servers cannot take a minimum hold over: they are
// at a limit, or the session leaves other locks behind.
func rejectsHold(err error) bool {
	err = gulmerr.FromStatus(err)
	rejections := []error{gulmerr.ErrInvalid, gulmerr.ErrMaxSessions, gulmerr.ErrNodeShare, gulmerr.ErrMaxLocks}
	return slices.ContainsFunc(rejections, func(rejection error) bool { return errors.Is(err, rejection) })
}

// hasHold reports whether a finished job has a hold left. With an earlier session of the node its locks have gone.
func (p *Programs) hasHold(r *Record) bool { return p.holdLeft(r) > 0 && !p.isOfEarlierSession(r) }

// showHold tells the servers until when a hold keeps the locks of a program.
func (p *Programs) showHold(r *Record, until int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.holdUntil = until
	p.showKeepers()
}

// IsOnlyHeld reports whether the job has ended, and only its minimum hold keeps the session.
func (r *Record) IsOnlyHeld() bool { return r.finished.Load() }
