package live

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// DeadlinesOf returns the deadlines that follow from what the servers told at login,
// or an error that wraps gulmerr.ErrBadConfig.
func DeadlinesOf(login *gulmv1.LoginReply) (timing.NodeDeadlines, error) {
	rate := time.Duration(login.GetHeartbeatRateMs()) * time.Millisecond
	expiry := time.Duration(login.GetExpiryMs()) * time.Millisecond
	d, err := timing.ForNode(rate, expiry)
	if err != nil {
		return d, gulmerr.New(gulmerr.ErrBadConfig, "%v", err)
	}
	return d, nil
}

// sentBeat is a heartbeat that is not acknowledged yet.
type sentBeat struct {
	number uint64
	at     time.Time
}

// never is long before the first acknowledgement.
const never = 100 * 365 * 24 * time.Hour

// maxBeats bounds the heartbeats in memory. Older ones would prove too little.
const maxBeats = 64

// Liveness knows the node's state. It takes no other mutex while it holds its own.
type Liveness struct {
	// Beat and BeatShift never change: the node daemon's programs of an older release keep the deadlines of their login.
	Beat, BeatShift time.Duration
	// deadlines is replaced only under mu, and only by longer ones.
	deadlines atomic.Pointer[timing.NodeDeadlines]
	*clock
	emit func(Change)
	// proof is set for a program of the node daemon: the daemon sends the heartbeats. record is set
	// for the node daemon: it tells how long ago an acknowledged heartbeat was sent.
	proof  *ProofReader
	record func(age time.Duration)
	// validUntil is when the locks are lost unless a newer heartbeat is acknowledged, in nanoseconds
	// since the clock's base; 0 while they are lost, and after the end.
	validUntil atomic.Int64
	// losses counts how often the locks were lost.
	losses atomic.Uint64
	// silences counts the silences that have ended, of those that were long enough for a loss.
	silences atomic.Uint64
	// wake tells Run that a deadline may be earlier than the one that it waits for.
	wake chan struct{}

	mu    sync.Mutex
	state State
	err   error // what ended the session
	// provenAt is when the newest acknowledged heartbeat was sent.
	provenAt time.Time
	// longestSilence is the longest of silences since TakeSilences.
	longestSilence time.Duration
	// probeErr is the failed probe that has stopped the heartbeats.
	probeErr error
	// streamErr is why the newest stream ended or did not begin, nil after an acknowledgement.
	streamErr error
	safeSince time.Time
	beats     []sentBeat
	lastBeat  uint64
	// finalUntil is validUntil as it was at the end.
	finalUntil int64
	// alive ends when the locks are lost, and at the end.
	alive    context.Context
	endAlive context.CancelCauseFunc
	// notLost is closed unless the state is lost.
	notLost chan struct{}
}

// New starts in the state lost, without an event: there is no acknowledgement yet.
func New(d timing.NodeDeadlines, emit func(Change)) *Liveness {
	return newWithClock(d, newClock(nil), emit)
}

func newWithClock(d timing.NodeDeadlines, c *clock, emit func(Change)) *Liveness {
	l := &Liveness{
		Beat: d.Beat, BeatShift: d.BeatShift, clock: c, emit: emit, wake: make(chan struct{}, 1), provenAt: c.base.Add(-never),
		state: StateLost, notLost: make(chan struct{}),
	}
	l.alive, l.endAlive = context.WithCancelCause(context.Background())
	l.endAlive(ErrLost)
	l.deadlines.Store(&d)
	return l
}

// Deadlines returns the deadlines that are in force.
func (l *Liveness) Deadlines() timing.NodeDeadlines { return *l.deadlines.Load() }

// Extend takes the deadlines of a longer expiry time, which the servers have committed for this session. Locks that are
// already lost stay so until the next acknowledgement.
func (l *Liveness) Extend(d timing.NodeDeadlines) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.update(l.now())
	d.Beat, d.BeatShift = l.Beat, l.BeatShift
	l.deadlines.Store(&d)
}

// RelyOn is for a program of the node daemon, which sends no heartbeats. It is called before Run.
func (l *Liveness) RelyOn(proof *ProofReader) { l.proof = proof }

// RecordWith is for the node daemon: record gets the age of each newly acknowledged heartbeat. It is called before Run.
func (l *Liveness) RecordWith(record func(age time.Duration)) { l.record = record }

// Losses returns how often the locks were lost.
func (l *Liveness) Losses() uint64 { return l.losses.Load() }

// Run updates the state at each deadline, until ctx ends.
func (l *Liveness) Run(ctx context.Context) {
	for {
		l.mu.Lock()
		timer := time.NewTimer(l.update(l.now()))
		l.mu.Unlock()
		select {
		case <-timer.C:
		case <-l.wake:
		case <-ctx.Done():
		}
		timer.Stop()
		if ctx.Err() != nil {
			return
		}
	}
}

// update changes the state if a deadline has passed, and returns the time until the next one.
func (l *Liveness) update(now time.Time) time.Duration {
	proved := l.readProof(now)
	age := now.Sub(l.provenAt)
	if l.state == StateSafe && (age >= l.Deadlines().Jeopardy || l.probeErr != nil) {
		l.state = StateJeopardy
		l.emit(Change{To: StateJeopardy, At: time.Now(), Err: l.silenceCause(age)})
	}
	if l.state == StateJeopardy && age >= l.Deadlines().Lost {
		l.state = StateLost
		l.validUntil.Store(0)
		l.notLost = make(chan struct{})
		l.endAlive(ErrLost)
		l.losses.Add(1)
		l.emit(Change{To: StateLost, At: time.Now(), Err: l.silenceCause(age)})
	}

	if proved {
		l.improve(now)
	}

	// Timers stand still while the machine is suspended, so none is longer than a heartbeat.
	switch l.state {
	case StateSafe:
		return min(l.Deadlines().Jeopardy-age, l.Beat)
	case StateJeopardy:
		return min(l.Deadlines().Lost-age, l.Beat)
	default:
		if l.proof != nil {
			return l.Beat / proofParts
		}
		return l.Deadlines().Lost // improve wakes Run
	}
}

// silenceCause says why no heartbeat was acknowledged for so long.
func (l *Liveness) silenceCause(age time.Duration) error {
	age = age.Round(time.Millisecond)
	switch {
	case l.probeErr != nil:
		return l.probeErr
	case l.streamErr != nil:
		return fmt.Errorf("no heartbeat was acknowledged for %v: %w", age, l.streamErr)
	case l.proof != nil:
		return gulmerr.New(gulmerr.ErrUnavailable, "node daemon has had no answer from the lock servers for %v, or does not run", age)
	}
	return gulmerr.New(gulmerr.ErrUnavailable, "no heartbeat was acknowledged for %v, and the stream to the master is still open", age)
}

// SetStreamError records why a stream ended or did not begin.
func (l *Liveness) SetStreamError(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.streamErr = err
}

// proofParts is how often in a heartbeat's period a program whose locks are lost looks for a new
// proof of life.
const proofParts = 20

// readProof takes what the node daemon has recorded, and reports whether it is new.
func (l *Liveness) readProof(now time.Time) bool {
	if l.proof == nil || l.err != nil {
		return false
	}
	earlier := l.proof.sent
	age, ok := l.proof.age()
	if sentAt := now.Add(-age); ok && sentAt.After(l.provenAt) {
		if unseen := now.Sub(l.provenAt); unseen >= l.Deadlines().Lost { // only this process may have stood still
			l.noteSilence(min(unseen, longestSilence(l.proof.dir, earlier, l.proof.sent)))
		}
		l.provenAt, l.streamErr = sentAt, nil
		return true
	}
	return false
}

// SetProbeError stops the heartbeats for a failed probe, or lets them go on with nil. Without them
// the node is in jeopardy at once, and lost when its newest acknowledgement is too old.
func (l *Liveness) SetProbeError(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.probeErr = err
	now := l.now()
	l.update(now)
	if err == nil && l.err == nil {
		l.improve(now)
	}
}

// SafeFor returns for how long the state has been safe, 0 if it is not.
func (l *Liveness) SafeFor() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	l.update(now)
	if l.state != StateSafe {
		return 0
	}
	return now.Sub(l.safeSince)
}

// UntilJeopardy returns for how long the state stays safe without another acknowledgement, 0 if it is not safe.
func (l *Liveness) UntilJeopardy() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	l.update(now)
	if l.state != StateSafe {
		return 0
	}
	return l.Deadlines().Jeopardy - now.Sub(l.provenAt)
}

// Age returns how long ago the newest acknowledged heartbeat was sent.
func (l *Liveness) Age() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.now().Sub(l.provenAt)
}

// NextBeat returns the number of a heartbeat that is sent right after, 0 if none may be sent.
func (l *Liveness) NextBeat() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.probeErr != nil || l.proof != nil {
		return 0
	}
	l.lastBeat++
	if len(l.beats) == maxBeats {
		l.beats = append(l.beats[:0], l.beats[1:]...)
	}
	l.beats = append(l.beats, sentBeat{l.lastBeat, l.now()})
	return l.lastBeat
}

// Acknowledge takes the message of a master that it has received all heartbeats up to number, and
// that the incarnation is alive. It returns false for a repetition.
func (l *Liveness) Acknowledge(number uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for n < len(l.beats) && l.beats[n].number <= number {
		n++
	}
	if n == 0 {
		return false
	}
	sentAt := l.beats[n-1].at
	l.beats = append(l.beats[:0], l.beats[n:]...)

	now := l.now()
	l.update(now) // locks that were lost before this message get their event
	if l.err != nil {
		return true
	}
	if sentAt.After(l.provenAt) {
		l.noteSilence(now.Sub(l.provenAt))
		l.provenAt, l.streamErr = sentAt, nil
		if l.record != nil {
			l.record(now.Sub(sentAt))
		}
	}
	l.improve(now)
	return true
}

// improve sets a better state if the newest acknowledgement allows it. The state lost ends only with one
// that is new enough for the state safe.
func (l *Liveness) improve(now time.Time) {
	safe := now.Sub(l.provenAt) < l.Deadlines().Jeopardy && l.probeErr == nil
	before := l.state
	if before == StateLost && !safe {
		return
	}

	if before == StateLost {
		l.alive, l.endAlive = context.WithCancelCause(context.Background())
		close(l.notLost)
	}
	l.validUntil.Store(int64(l.provenAt.Add(l.Deadlines().Lost).Sub(l.base)))
	if safe && before != StateSafe {
		l.state, l.safeSince = StateSafe, now
		l.emit(Change{To: StateSafe, At: time.Now()})
		timing.WakeUp(l.wake)
	}
}

// End sets the final state, expired or closed. Only the first call counts.
func (l *Liveness) End(state State, why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return
	}
	l.update(l.now())
	wasLost := l.state == StateLost
	l.finalUntil = l.validUntil.Load()
	l.state, l.err = state, why
	l.validUntil.Store(0)

	l.endAlive(why)
	if wasLost {
		close(l.notLost)
		l.alive, l.endAlive = context.WithCancelCause(context.Background())
		l.endAlive(why) // the former context has the cause ErrLost
	}
	if state == StateExpired {
		l.emit(Change{To: StateExpired, At: time.Now(), Err: why})
	}
}

// Check returns nil if the locks are held at this moment, ErrLost if they are in doubt, or what
// ended the session. It compares the time itself and does not rely on timers.
func (l *Liveness) Check() error {
	if until := l.validUntil.Load(); until != 0 && int64(l.sinceBase()) < until {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.update(l.now())
	switch {
	case l.err != nil:
		return l.err
	case l.state == StateLost:
		return ErrLost
	}
	return nil // a heartbeat was acknowledged in between
}

// Wait returns nil as soon as the locks are not lost, what ended the session, or an error that wraps
// ctx's and ErrLost.
func (l *Liveness) Wait(ctx context.Context) error {
	for {
		err := l.Check()
		if !errors.Is(err, ErrLost) {
			return err
		}
		select {
		case <-l.DoubtEnds():
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), ErrLost)
		}
	}
}

// DoubtEnds is for a caller whose Check has failed. The channel is closed when the locks are safe again, or the session has ended.
func (l *Liveness) DoubtEnds() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.notLost
}

// Current returns the state, and the context that ends when the locks are lost.
func (l *Liveness) Current() (State, context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.update(l.now())
	return l.state, l.alive
}

// MayFeed reports whether the watchdog may be fed at this moment. After the beginning of Logout that
// depends on the deadline that the node had then.
func (l *Liveness) MayFeed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	l.update(now)
	until := l.validUntil.Load()
	if l.state == StateClosed {
		until = l.finalUntil
	}
	return l.probeErr == nil && until != 0 && int64(now.Sub(l.base)) < until
}
