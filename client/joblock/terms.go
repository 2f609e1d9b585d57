// Package joblock takes the lock of a job in a session that others provide. It owns the rules of that: which requests are valid, how
// long each step may take, how slots are shared, and what the error says. The library uses it for RunLocked and Lead, and the node
// daemon for the callers of its line protocol. It is not for applications.
package joblock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
)

const (
	// maxName is the longest name of a lock, in bytes.
	maxName = 255
	// MaxReason bounds the explanation of a result.
	MaxReason = 512
)

// Terms say which lock a job needs, and how long it waits for that.
type Terms struct {
	Lockspace, Name string
	Mode            gulmv1.Mode
	// Wait is negative for no limit. It counts from Began.
	Wait  time.Duration
	Began time.Time
	// Slots is at least 1.
	Slots int
	// Announced is the value that the job tells its watchers, nil for none. Stands: it is a leader even without one.
	Announced *string
	Stands    bool
	// MinHold and MaxTime are 0 for none.
	MinHold, MaxTime time.Duration
	// OnWait is called before the wait for a lock that is not free. It is nil for none.
	OnWait func(why string)
}

// IsCandidate reports whether the job takes part in an election.
func (t *Terms) IsCandidate() bool { return t.Stands || t.Announced != nil }

// Check returns what is wrong with the terms, as ErrInvalid.
func (t *Terms) Check() error {
	switch {
	case t.Slots < 1 || t.Slots > names.MaxSlots:
		return gulmerr.New(gulmerr.ErrInvalid, "%d slots: want 1 to %d", t.Slots, names.MaxSlots)
	case t.Slots > 1 && t.IsCandidate():
		return gulmerr.New(gulmerr.ErrInvalid, "an election has one leader, so it cannot have %d slots", t.Slots)
	case t.Mode != gulmv1.Mode_MODE_EX && t.Stands:
		return gulmerr.New(gulmerr.ErrInvalid, "an election has one leader, so it needs mode EX, not %s", t.modeName())
	case t.MaxTime < 0:
		return gulmerr.New(gulmerr.ErrInvalid, "the maximum time is %v: want more than 0, or 0 for no limit", t.MaxTime)
	case t.Slots == 1 && t.Announced == nil:
		return checkName(t.Name, maxName)
	case t.Mode != gulmv1.Mode_MODE_EX:
		return gulmerr.New(gulmerr.ErrInvalid, "slots and announcements need mode EX, not %s", t.modeName())
	case t.Announced == nil:
	case *t.Announced == "" || len(*t.Announced) > names.MaxAnnounced:
		return gulmerr.New(gulmerr.ErrInvalid, "the value to announce has %d bytes: want 1 to %d", len(*t.Announced), names.MaxAnnounced)
	case t.MinHold != 0:
		return gulmerr.New(gulmerr.ErrInvalid, "a leader that announces a value cannot have a minimum hold: watchers would see it after its end")
	}
	return CheckDerivable(t.Name)
}

func (t *Terms) modeName() string { return strings.TrimPrefix(t.Mode.String(), "MODE_") }

// CheckDerivable returns an error unless a name is valid for slots and elections.
func CheckDerivable(name string) error { return checkName(name, names.MaxJobName) }

func checkName(name string, longest int) error {
	switch {
	case name == "" || len(name) > longest:
		return gulmerr.New(gulmerr.ErrInvalid, "the name has %d bytes: want 1 to %d", len(name), longest)
	case names.IsReserved(name):
		return gulmerr.New(gulmerr.ErrInvalid, "the name is reserved for slots and announcements")
	}
	return nil
}

// Wrap adds the lock to an error, unless it has that already.
func (t *Terms) Wrap(err error) error {
	if _, has := errors.AsType[wrapped](err); has {
		return err
	}
	return wrapped{fmt.Errorf("lock %q in lockspace %q: %w", t.Name, t.Lockspace, err)}
}

type wrapped struct{ error }

func (w wrapped) Unwrap() error { return w.error }

// JobWait returns LoginRequest.job.
func (t *Terms) JobWait() gulmv1.JobWait {
	if t.Wait < 0 || t.Stands {
		return gulmv1.JobWait_JOB_WAIT_UNLIMITED
	}
	return gulmv1.JobWait_JOB_WAIT_LIMITED
}

// AnswerContext bounds a step that needs an answer by the rest of the wait, or by timing.JobAnswer if that is longer. Without a limit
// on the wait it has none either.
func (t *Terms) AnswerContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return t.Until(ctx, time.Now().Add(max(t.Wait-time.Since(t.Began), timing.JobAnswer)))
}

// Until is AnswerContext with another deadline.
func (t *Terms) Until(ctx context.Context, deadline time.Time) (context.Context, context.CancelFunc) {
	if t.Wait < 0 {
		return context.WithCancel(ctx)
	}
	return context.WithDeadlineCause(ctx, deadline, noAnswer{within: max(t.Wait, timing.JobAnswer), waited: t.Wait > 0})
}

// noAnswer is the error of a step that the node daemon or the lock servers have not answered in time.
type noAnswer struct {
	within time.Duration
	waited bool
}

func (e noAnswer) Error() string { return fmt.Sprintf("no lock service within %v", e.within) }

func (e noAnswer) Is(target error) bool {
	return target == gulmerr.ErrUnavailable || target == context.DeadlineExceeded || e.waited && target == gulmerr.ErrTimedOut
}

// Run describes the run before its grant.
func (t *Terms) Run() *gulmv1.Run {
	return &gulmv1.Run{Lockspace: []byte(t.Lockspace), Lock: []byte(t.Name), WaitedMs: time.Since(t.Began).Milliseconds()}
}

// Skipped describes a run that has not got its lock. With again, it asks once more in another session.
func (t *Terms) Skipped(err error, again bool) *gulmv1.Run {
	run := t.Run()
	run.Result = gulmv1.RunResult_RUN_RESULT_SKIPPED
	if taken, ok := errors.AsType[*TakenError](err); ok {
		err = taken // without the name of the lock, which the line in the log has anyway
	}
	if again {
		run.Result = gulmv1.RunResult_RUN_RESULT_REPEATED
	} else if err != nil {
		run.Reason = text.Clip(err.Error(), MaxReason)
	}
	return run
}
