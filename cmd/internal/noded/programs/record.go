package programs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
)

// Record is what the daemon knows of a program. It is in a file before the servers are asked to log the
// program in, so that a session is never left without a process that ends it.
type Record struct {
	LoginID string `json:"login_id"`
	// Session is 0 while the servers have not answered.
	Session uint64            `json:"session"`
	PID     int               `json:"pid"`
	UID     int               `json:"uid"`
	Started uint64            `json:"started"`
	Name    string            `json:"name"`
	OnEnd   client.ProgramEnd `json:"on_end"`
	// Job is as in its login.
	Job gulmv1.JobWait `json:"job,omitempty"`
	// Lockspaces are the only ones that it may join; none for all.
	Lockspaces []string `json:"lockspaces,omitempty"`
	// Daemon is the session of the node daemon on which this one depends. Lease has the silences of it
	// after which the program itself is ended.
	Daemon uint64         `json:"daemon"`
	Lease  LeaseDeadlines `json:"lease"`
	// InFunction: that lease is for the function of a run; see jobs.Claim.Patient.
	InFunction bool `json:"in_function,omitempty"`
	// LoggedOut: the program has asked for its logout, so its session ends although it runs.
	LoggedOut bool `json:"logged_out,omitempty"`
	// AfterJobs: that logout waits for its jobs.
	AfterJobs bool `json:"after_jobs,omitempty"`
	// FailsAfter is 0 unless the program has failed its node. It is then a silence after which the servers must have expired that.
	FailsAfter time.Duration `json:"fails_after,omitempty"`
	// Hold keeps its locks after its end; see HoldForServers.
	Hold minHold `json:"hold,omitzero"`
	// Terms say when its jobs are ended, and Ending whether that has begun.
	Terms  JobTerms `json:"terms,omitzero"`
	Ending ending   `json:"ending,omitzero"`
	// Order is zero unless its job is to be ended now.
	Order endOrder `json:"order,omitzero"`
	// Advised: its standard error has been told which processes keep its lock.
	Advised bool `json:"advised,omitempty"`
	// Request and Grant are zero unless the daemon takes its lock.
	Request Request `json:"request,omitzero"`
	Grant   Grant   `json:"grant,omitzero"`
	// History has its run, for the log.
	History history `json:"history,omitzero"`

	// Unstarted is true from the grant for a command until the exec, which closes the connection of its request.
	Unstarted atomic.Bool `json:"-"`

	// calling is full during calls to the servers, so that no login is sent after the logout.
	calling chan struct{}
	// over: the servers have no session for it, and no call may start one. Only the owner of calling uses it.
	over bool
	// unanswered: a login may still reach the servers. Only the owner of calling uses it.
	unanswered bool
	// unconfirmed passes the error of an attempt to end the session to a logout that waits at that moment.
	unconfirmed chan error
	// forgotten ends the watcher, and unwatched is closed then.
	unwatched <-chan struct{}
	forgotten context.CancelFunc
	// saving is held while its file is written or removed. It is taken after Programs.mu.
	saving sync.Mutex
	// ordering is held while an order is recorded, or a job is added or released. It is taken before Programs.mu.
	ordering sync.Mutex
	// isForgotten: it may get no job any more. ordering protects it.
	isForgotten bool
	// gone is closed when it has been removed.
	gone chan struct{}
	// stderr is that of its command, for Advised; nil if the daemon does not hold it. hasParent: one waits for the line instead.
	stderr    *proc.Notice
	hasParent bool
	// due: its watcher has decided to end its session. It is set before finished, and never cleared.
	due atomic.Bool
	// abandoned: it has ended without a logout, and its session is left to the end of the node's.
	abandoned atomic.Bool
	// finished: its job has ended, and only Hold keeps the session.
	finished atomic.Bool
	// holdUntil is when that hold ends, unix milliseconds, for display; 0 unless the servers have rejected the hold.
	holdUntil int64
	// exit is how its process has ended.
	exit proc.Exit
	// keepers are the processes that keep its locks after it has finished.
	keepers []jobtree.Named
}

func newRecord() *Record {
	return &Record{calling: make(chan struct{}, 1), unconfirmed: make(chan error), gone: make(chan struct{})}
}

// beginCall waits until no other call to the servers is under way for the program. endCall ends the call.
func (r *Record) beginCall(ctx context.Context) error {
	select {
	case r.calling <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *Record) endCall() { <-r.calling }

// HasEnded reports whether the program is known to have exited or logged out, so that it will make no further call.
func (r *Record) HasEnded() bool { return r.due.Load() || r.abandoned.Load() }

// LoginUnanswered reports whether a call could overtake a login. It is for Servers.AskLogin and Servers.AskLogout.
func (r *Record) LoginUnanswered() bool { return r.unanswered }

func (r *Record) process() proc.Process {
	return proc.Process{PID: r.PID, UID: r.UID, Started: r.Started}
}

// Caller returns the program as it has logged in.
func (r *Record) Caller() Caller { return Caller{Process: r.process(), Lockspaces: r.Lockspaces} }

func (r *Record) user() jobtree.User { return r.Caller().User() }

// String returns the name and the process ID of the program.
func (r *Record) String() string { return fmt.Sprintf("%s[%d]", r.Name, r.PID) }

// load reads the records of the process that ran before.
func (p *Programs) load() error {
	files, err := os.ReadDir(filepath.Join(p.dir, RecordDir))
	if err != nil {
		return err
	}
	for _, f := range files {
		if !f.Type().IsRegular() {
			continue
		}
		data, err := host.ReadFile(filepath.Join(p.dir, RecordDir, f.Name()), host.MaxText)
		if jobtree.IsTransient(err) {
			return err
		}
		r := newRecord()
		if err != nil || json.Unmarshal(data, r) != nil || r.LoginID != f.Name() {
			continue // a file that was being written: the servers were not asked yet. For a damaged one see killUnrecorded
		}
		r.unanswered = true // that process may have ended during a call
		p.byID[r.LoginID] = r
		if r.Order.Reason != 0 {
			p.ending.Store(r.Session, true)
		}
	}
	return nil
}

// save writes a record. The caller holds mu.
func (p *Programs) save(r *Record) error { return p.beginSave(r)() }

// beginSave takes the content of a record. The caller holds mu, and must call write, for which it need not.
func (p *Programs) beginSave(r *Record) (write func() error) {
	data, err := json.Marshal(r)
	r.saving.Lock()
	return func() error {
		defer r.saving.Unlock()
		if err != nil {
			return err
		}
		return host.ReplaceFile(filepath.Join(p.dir, RecordDir, r.LoginID), data)
	}
}

// update changes a record. After an error the change holds only for this process of the daemon.
func (p *Programs) update(r *Record, change func()) error {
	p.mu.Lock()
	change()
	if p.byID[r.LoginID] != r {
		p.mu.Unlock()
		return nil
	}
	write := p.beginSave(r)
	p.mu.Unlock() // the signals of other sessions need it
	return write()
}

// recordError tells an application that the daemon could not write something to the run directory.
func (p *Programs) recordError(what string, err error) error {
	if errors.Is(err, unix.ENOSPC) {
		return gulmerr.New(gulmerr.ErrLimit, "the run directory of the node daemon, %s, is full: delete other files on its file system, or enlarge it", p.dir)
	}
	reason := gulmerr.ErrLimit
	if jobtree.IsTransient(err) { // the caller then tries again
		reason = gulmerr.ErrUnavailable
	}
	return gulmerr.New(reason, "the node daemon cannot record %s: %v", what, err)
}
