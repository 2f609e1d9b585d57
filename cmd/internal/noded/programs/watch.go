package programs

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// retryPeriod is the pause before another attempt to end a session.
const retryPeriod = 200 * time.Millisecond

// maxHoldPause is the longest pause before another attempt to hand a minimum hold to the servers.
const maxHoldPause = time.Minute

// Restore takes over the programs of the process that ran before.
func (p *Programs) Restore() {
	p.readSilence() // the kernel keeps the file open from now on
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.byID {
		p.watch(r)
	}
}

// watch waits for the end of a program, and ends its session.
func (p *Programs) watch(r *Record) {
	ctx, cancel := context.WithCancel(p.ctx)
	r.forgotten, r.unwatched = cancel, ctx.Done()
	if ctx.Err() != nil {
		return // the next process of the daemon watches it
	}
	loggedOut, afterJobs := r.LoggedOut, r.AfterJobs
	p.watchers.Go(func() {
		defer cancel()
		if loggedOut {
			if !afterJobs || p.outwaitFamily(r) {
				p.end(r)
			}
			return
		}
		note, ended := p.awaitExit(ctx, r)
		if !ended {
			return // it has logged out, or this process ends
		}
		if p.obeyNote(r, note) {
			return
		}
		if r.OnEnd == client.FenceNode && p.Session(r) != 0 { // without a session it has begun no work
			p.endAgent(r)
			return
		}
		if !p.outwaitFamily(r) {
			return
		}
		p.end(r)
	})
}

// awaitExit returns what a program has noted before its end, or false if ctx ends first.
func (p *Programs) awaitExit(ctx context.Context, r *Record) (note string, ended bool) {
	for try := 0; ; try++ {
		release := p.Quota.CountSession(r.Caller().InQuota()) // the wait takes a descriptor
		exit, err := p.kernel.AwaitEnd(ctx, r.process())
		release()
		if err == nil {
			p.NoteExit(r, exit)
			note, err = jobs.ReadNote(p.dir, r.LoginID)
		}
		if err == nil || ctx.Err() != nil {
			return note, ctx.Err() == nil
		}
		if try == 0 {
			p.Log.Warn("cannot see whether an application has ended, will retry", "process", r, "err", err)
		}
		timing.Sleep(ctx, retryPeriod)
	}
}

// end ends the session of a program that has ended or logged out, however long the servers are away. They take its minimum hold
// over with that, so that the hold survives a failure of this node.
func (p *Programs) end(r *Record) {
	if !p.outwaitUnit(r) {
		return
	}
	p.mu.Lock()
	r.stderr.Close() // its reader must not wait for the servers
	r.stderr = nil
	p.mu.Unlock()
	p.reportGuardsKill(r)
	p.awaitParent(r)
	r.due.Store(true)
	r.finished.Store(p.hasHold(r))
	// The record is saved only if it stays for a while, since the next holder waits for the logout.
	saveHistory := p.closeHistory(r)
	p.awaitTimeoutReport(r)
	keepsHold := false
	defer func() {
		if keepsHold {
			p.showHold(r, 0)
		}
	}()
	for pause := time.Duration(0); ; {
		err := p.EndSession(p.ctx, r)
		if err == nil {
			if r.Job == 0 && !p.hasLoggedOut(r) {
				p.Log.Info("session of an application has ended", "process", r, "session", p.Session(r))
			}
			p.forget(r)
			return
		}
		saveHistory()
		if !keepsHold && r.IsOnlyHeld() && rejectsHold(err) {
			keepsHold = true
			p.jobs.Forget(r.LoginID) // a reserved cgroup would stay for the whole hold
			p.showHold(r, time.Now().Add(p.holdLeft(r)).UnixMilli())
		}
		select {
		case r.unconfirmed <- err:
		default:
		}
		pause = pauseAfterLogout(err, pause, p.holdLeft(r))
		if !p.Pause(pause) {
			return
		}
	}
}

// pauseAfterLogout returns the pause after a failed logout, given the one before. If the servers reject a minimum hold, the session
// keeps the lock until the hold is over. A user may have thousands of these, whose attempts must not use up the calls of the node.
func pauseAfterLogout(err error, last, holdLeft time.Duration) time.Duration {
	if !rejectsHold(err) && !errors.Is(gulmerr.FromStatus(err), gulmerr.ErrLimit) {
		return retryPeriod
	}
	return max(retryPeriod, min(4*last, holdLeft, maxHoldPause))
}

// endAgent deals with a FenceNode program that has ended without a logout. It never ends the session, which would release its locks.
func (p *Programs) endAgent(r *Record) {
	r.abandoned.Store(true)
	switch {
	case p.isOfEarlierSession(r): // the node has failed with that one, or fails for its silence
		if p.outwaitFamily(r) {
			p.closeHistory(r)
			p.forget(r)
		}
	case p.kernel.ShutsDown(): // the logout of the node leaves its locks held until the next boot
	default:
		p.fail(r)
	}
}

// nodeSilence has the results of client.Silence.
type nodeSilence struct {
	session uint64
	// lasts is the longest duration unless known.
	lasts time.Duration
	known bool
}

func (p *Programs) readSilence() nodeSilence {
	session, silence, known := p.kernel.Silence(p.dir)
	if !known {
		silence = math.MaxInt64
	}
	return nodeSilence{session, silence, known}
}

// isOfEarlierSession reports whether a program is known to depend on a session that the node daemon no longer has.
func (p *Programs) isOfEarlierSession(r *Record) bool {
	silence := p.readSilence()
	return silence.known && silence.session != r.Daemon
}

// fail records that a program has ended whose end means the failure of the node.
func (p *Programs) fail(r *Record) {
	silence := 2 * p.servers.Expiry()
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.LoggedOut { // that has arrived since its end
		return
	}
	p.Log.Error("application has ended without a logout, and its work may continue: the node is to be fenced", "process", r, "session", r.Session)
	p.failed = append(p.failed, r.String())
	r.FailsAfter = silence
	if err := p.save(r); err != nil {
		p.Log.Warn("failure of an application is not recorded: a restart would delay the fence", "process", r, "err", err)
	}
}

// AwaitExpiry delays the login of a daemon whose predecessor has found the node failed, until the node has been silent for long enough.
// Each login is a sign of life, so a daemon that keeps restarting would otherwise prevent the fence. It does not wait during a
// shutdown, whose logout makes the fence needless. needed is the silence that the kernel's DLM has asked for in a session, 0 for none.
func (p *Programs) AwaitExpiry(ctx context.Context, session uint64, needed time.Duration) {
	if p.readSilence().session != session { // the wait would get a healthy node fenced
		needed = 0
	}
	p.mu.Lock()
	for _, r := range p.byID {
		if r.FailsAfter != 0 && !p.isOfEarlierSession(r) {
			needed = max(needed, r.FailsAfter)
		}
	}
	p.mu.Unlock()
	left := needed - p.readSilence().lasts
	if needed == 0 || left <= 0 || p.kernel.ShutsDown() {
		return
	}
	p.Log.Warn("login waits until the node is expired, since it has asked for its fence", "dur", left)
	timing.Sleep(ctx, left)
}

// Failure returns the error that stops the node's heartbeats, nil while they go on.
func (p *Programs) Failure() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.failed) == 0 {
		return nil
	}
	return fmt.Errorf("%s has ended without a logout, and its work may go on", p.failed[0])
}
