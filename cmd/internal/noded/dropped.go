package noded

import (
	"context"
	"encoding/hex"
	"path/filepath"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/smallfile"
)

const (
	// logoutNote is what a program writes into its file in familyDir if its logout gets no answer; see protocol.md.
	logoutNote = "logged out\n"
	// maxAbandoned is many more than the logins that can be on their way while one of them is delayed.
	maxAbandoned = 4096
	loginIDBytes = 16
)

var errLoggedOut = gulmerr.New(gulmerr.ErrNoSession, "this application has logged out")

// logOutAfterJobs records a logout that takes effect when no process keeps the program's locks.
func (p *programs) logOutAfterJobs(r *record) {
	p.mu.Lock()
	if !r.LoggedOut {
		r.AfterJobs = true
	}
	p.mu.Unlock()
	p.loggedOut(r)
}

// awaitLogout returns the result of the watcher's next attempt to end the session of a program that has logged out.
func (p *programs) awaitLogout(ctx context.Context, r *record) error {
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

// hasNote reports whether a program has noted a logout that may not have arrived.
func (p *programs) hasNote(r *record) bool {
	content, err := smallfile.Read(filepath.Join(p.dir, familyDir, r.LoginID), smallfile.Line)
	return err == nil && string(content) == logoutNote
}

// abandon rejects a login from now on, unless it has a record. Its caller has given up, and the logout may have overtaken it.
func (p *programs) abandon(loginID []byte) {
	if len(loginID) != loginIDBytes {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.abandoned) == maxAbandoned {
		p.abandoned = p.abandoned[1:]
	}
	p.abandoned = append(p.abandoned, hex.EncodeToString(loginID))
}
