package programs

import (
	"context"
	"encoding/hex"

	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

const (
	// maxAbandoned is many more than the logins that can be on their way while one of them is delayed.
	maxAbandoned = 4096
	LoginIDBytes = 16
)

// ErrLoggedOut rejects the calls of a program after its logout.
var ErrLoggedOut = gulmerr.New(gulmerr.ErrNoSession, "this application has logged out")

// logOutAfterJobs records a logout that takes effect when no process keeps the program's locks.
func (p *Programs) logOutAfterJobs(r *Record) {
	p.mu.Lock()
	if !r.LoggedOut {
		r.AfterJobs = true
	}
	p.mu.Unlock()
	p.loggedOut(r)
}

// awaitLogout returns the result of the watcher's next attempt to end the session of a program that has logged out.
func (p *Programs) awaitLogout(ctx context.Context, r *Record) error {
	p.mu.Lock()
	unwatched := r.unwatched
	p.mu.Unlock()
	select {
	case <-unwatched:
		if p.ctx.Err() != nil {
			return gulmerr.New(gulmerr.ErrUnavailable, "node daemon is exiting")
		}
		return nil
	case err := <-r.unconfirmed:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// noteOf returns the logout that a program has noted, "" for none. One that cannot be read releases nothing, and delays no kill.
func (p *Programs) noteOf(r *Record) string {
	note, _ := jobs.ReadNote(p.dir, r.LoginID)
	return note
}

// obeyNote logs a program out if it has noted that, and reports whether it has.
func (p *Programs) obeyNote(r *Record, note string) bool {
	if note == "" {
		return false
	}
	if note == names.NoHoldNote {
		_ = p.setHold(r, minHold{}) // it fails if the logout has arrived after all
	}
	p.jobs.Release(r.LoginID, true)
	p.logOutAfterJobs(r)
	return true
}

// abandon rejects a login from now on, unless it has a record. Its caller has given up, and the logout may have overtaken it.
func (p *Programs) abandon(loginID []byte) {
	if len(loginID) != LoginIDBytes {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.abandoned) == maxAbandoned {
		p.abandoned = p.abandoned[1:]
	}
	p.abandoned = append(p.abandoned, hex.EncodeToString(loginID))
}

// Inspect obeys the notes of all programs, and returns the sessions of those that are stopped.
func (p *Programs) Inspect() []uint64 {
	var stopped []uint64
	for _, r := range p.List() {
		p.obeyNote(r, p.noteOf(r))
		if p.isStopped(r) {
			stopped = append(stopped, p.Session(r))
		}
	}
	return stopped
}
