package lines

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/joblock"
	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/systemd"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
)

const (
	// maxProcess is the longest name of a process that the lock servers accept, in bytes.
	maxProcess = 64
	// maxLockspace is the same for a lockspace, and maxLease the longest lease.
	maxLockspace, maxLease = 64, 24 * time.Hour
	// validPeriod is how often a grant that has come while the node's locks are lost looks whether they still are.
	validPeriod = 20 * time.Millisecond
)

// request is one lock until its caller has been told of it.
type request struct {
	*connection
	options *line.Options
	asked   programs.Request
	terms   joblock.Terms
	// kind says which process works under the lock, and process is its name.
	kind    jobs.Kind
	process string

	// record is that of the newest session, nil before the first.
	record *programs.Record
	// isRepeated: it was granted before this connection asked, so the caller may be at work.
	isRepeated bool
	// knowsOfDrain: the caller has been told that it waits for that.
	knowsOfDrain bool
}

func (c *connection) newRequest(sent string, flags []string) (*request, error) {
	o, err := line.Parse(flags)
	if err != nil {
		return nil, err
	}
	q := &request{connection: c, options: o, asked: programs.Request{ID: o.ID, Line: sent}, terms: joblock.Terms{
		Lockspace: o.Lockspace, Name: o.Lock, Mode: gulmv1.Mode(gulmv1.Mode_value["MODE_"+o.Mode]),
		Wait: -1, Began: time.Now(), Slots: o.Slots, MinHold: o.MinHold, MaxTime: o.MaxTime,
	}}
	if !o.Has("id") {
		q.asked.ID = rand.Text()
	}
	if o.Has("unit") {
		q.asked.Unit = systemd.Service(o.Unit)
	}
	if o.Has("wait") {
		q.terms.Wait = o.Wait
	}
	if o.Has("announce") {
		q.terms.Announced = &o.Announce
	}
	if o.Verbose {
		q.terms.OnWait = func(why string) { _ = c.say(line.Answer(line.Waiting, why)) } // the next answer fails too then
	}
	switch {
	case o.Has("exec"):
		q.kind, q.process = jobs.Exec, o.Exec
	case o.Has("parent"):
		q.kind, q.process = jobs.Parent, o.Parent+" coprocess"
	default:
		q.kind, q.process = jobs.Caller, c.caller.Name()
	}
	switch err = q.terms.Check(); {
	case o.Alone && q.lease() != 0:
		return nil, errors.New(line.NeedsParent)
	case err != nil:
	case o.Lockspace == "" || len(o.Lockspace) > maxLockspace:
		err = gulmerr.New(gulmerr.ErrInvalid, "the name of the lockspace has %d bytes: want 1 to %d", len(o.Lockspace), maxLockspace)
	case o.Lease > maxLease:
		err = gulmerr.New(gulmerr.ErrLease, "the lease is %v: want at most %v", o.Lease, maxLease)
	default:
		return q, nil
	}
	return nil, q.explain(err)
}

// lease is 0 if the lock has none.
func (q *request) lease() time.Duration { return cmp.Or(q.options.Lease, q.node.ClusterLease()) }

// take returns when the caller may work under the lock. It resumes what the daemon's previous process has begun, and asks again in a new
// session if the session or the lease ends meanwhile.
func (q *request) take(ctx context.Context) error {
	if q.record = q.programs.Requested(q.caller, q.asked.ID); q.record != nil {
		if q.record.Request.Line != q.asked.Line {
			return gulmerr.New(gulmerr.ErrInvalid, "this process has another request with --id %s", q.asked.ID)
		}
		if q.isRepeated = !q.programs.IsWaiting(q.record); q.isRepeated {
			return cmp.Or(q.awaitValid(ctx, q.programs.GrantOf(q.record)), q.programs.ConfirmJob(ctx, q.record))
		}
		q.terms.Began = time.Now().Add(-q.programs.Waited(q.record))
	} else if err := q.admitUnit(ctx); err != nil {
		return err
	}
	for {
		err := q.attempt(ctx)
		if errors.Is(err, joblock.ErrDrained) {
			if err = q.awaitResume(ctx); err == nil {
				continue
			}
		}
		if err == nil || q.ctx.Err() != nil {
			return err
		}
		again := joblock.StartsOver(err) && ctx.Err() == nil && q.programs.IsAlive(q.caller) // its children may keep the connection open
		if q.record != nil {
			q.programs.Withdraw(q.record, q.terms.Skipped(err, again))
			q.programs.AwaitLogout(context.WithoutCancel(ctx), q.record)
		}
		if q.record = nil; !again {
			return err
		}
		asking, cancel := q.terms.Until(ctx, q.terms.Began.Add(max(q.terms.Wait, timing.JobAnswer)))
		timing.Sleep(asking, validPeriod) // the daemon may be about to notice the end of its own session
		why := context.Cause(asking)
		if cancel(); why != nil {
			return fmt.Errorf("%w: %v", why, err)
		}
	}
}

// awaitResume returns nil when a request on a drained node is to ask again. It has no record, which would log a skipped run.
func (q *request) awaitResume(ctx context.Context) error {
	if q.terms.OnWait != nil && q.terms.Wait != 0 && !q.knowsOfDrain {
		q.terms.OnWait(joblock.ErrDrained.Error())
	}
	q.knowsOfDrain = true
	q.programs.WatchUnit(q.asked.Unit)
	err := q.terms.AwaitResume(ctx)
	if err != nil && ctx.Err() == nil {
		q.programs.Log.Info("run has ended", "lockspace", q.terms.Lockspace, "resource", q.terms.Name, "token", 0,
			"user", proc.UserName(q.caller.UID), "result", "skipped", "reason", err.Error())
	}
	return err
}

// errStartOver is for whatever a session cannot continue from. Its caller knows of no lock yet, so that costs only its place.
var errStartOver = gulmerr.New(gulmerr.ErrNoSession, "the request must be made again")

// attempt is take with one session.
func (q *request) attempt(ctx context.Context) error {
	login, cancel := q.terms.AnswerContext(ctx)
	defer cancel()
	s, err := q.logIn(ctx, login)
	if err != nil {
		return err
	}
	defer s.detach()
	deadline, _ := login.Deadline()
	asking, cancel := q.terms.Until(ctx, deadline.Add(s.Allow(0, 2)))
	defer cancel()
	if err := s.join(asking); err != nil {
		return joblock.ExplainJoin(err, q.options.Lease, q.node.Expiry(), q.node.ClusterLease())
	}
	if err := q.terms.Take(ctx, asking, s, s.isQueued()); err != nil {
		return err
	}

	beginning, cancel := q.terms.AnswerContext(ctx)
	defer cancel()
	if err := s.withdrawOthers(beginning); err != nil {
		return err
	}
	s.granted.Lease = q.lease()
	if err := q.awaitValid(beginning, s.granted); err != nil {
		return err
	}
	beginning, cancel = context.WithTimeout(ctx, timing.JobAnswer)
	defer cancel()
	return q.programs.Begin(beginning, q.record, q.kind, s.granted, q.terms.MinHold, &gulmv1.AddJobRequest{
		Lockspace: []byte(q.terms.Lockspace), Lock: []byte(q.terms.Names()[s.granted.Slot-1]), Token: s.granted.Token,
		CommandOnly: q.options.CommandOnly, LeaseMs: q.lease().Milliseconds(), MaxTimeMs: ceilMs(q.terms.MaxTime),
	})
}

// awaitValid returns the validity of a grant once the node's locks are not lost.
func (q *request) awaitValid(ctx context.Context, g programs.Grant) error {
	for {
		err := q.validity(q.record, g)
		if !errors.Is(err, client.ErrLost) {
			return err
		}
		if !timing.Sleep(ctx, validPeriod) {
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

func ceilMs(d time.Duration) int64 { return d.Milliseconds() + min(int64(d%time.Millisecond), 1) }

// joinRequest has the cluster's lease if the caller names none.
func (q *request) joinRequest() *gulmv1.Request {
	join := &gulmv1.Request{Op: gulmv1.Op_OP_JOIN, Name: []byte(q.terms.Lockspace), LeaseMs: uint32(ceilMs(q.lease()))}
	if q.lease() != 0 {
		join.Policy = gulmv1.Policy_POLICY_LEASE
	}
	return join
}

// logIn begins a session whose streams last until ctx ends, or takes that of the record over. login bounds the call.
func (q *request) logIn(ctx, login context.Context) (*session, error) {
	req := &gulmv1.LoginRequest{
		LoginId: make([]byte, programs.LoginIDBytes), Process: text.Clip(cmp.Or(q.process, "application"), maxProcess), Job: q.terms.JobWait(),
		Run: q.terms.Run(), TakesOver: q.record != nil,
	}
	_, _ = rand.Read(req.GetLoginId()) // never fails
	switch {
	case q.record == nil:
		req.First = q.terms.First(q.joinRequest(), true)
	case q.terms.Wait == 0: // it has no place to keep
		return nil, errStartOver
	}
	var reply *gulmv1.LoginReply
	err := joblock.Retry(login, func() (err error) {
		if q.record == nil {
			if q.record, err = q.servers.Admit(login, req, q.asked); err != nil {
				return err
			}
			if !q.options.CommandOnly {
				go q.programs.Reserve(q.record, q.kind) // the session waits for it before its job and before its end
			}
		}
		reply, err = q.servers.LogIn(login, q.record, req)
		return err
	})
	if err != nil {
		return nil, err
	}
	return newSession(ctx, q, reply, req.GetTakesOver()), nil
}

func (q *request) grantLine() string {
	g := q.programs.GrantOf(q.record)
	return fmt.Sprint(line.Locked, " ", g.Token, " ", g.Slot, " ", q.record.LoginID)
}

// explain gives an error its lock, its exit status and its remedy.
func (q *request) explain(err error) error {
	f := &line.Failure{Status: line.StatusFailed, Reason: q.terms.Wrap(err).Error()}
	f.Advice = line.AsFailure(err).Advice
	switch {
	case errors.Is(err, joblock.ErrHolderFailed): // no other host runs the job either
		f.Advice = "gulm_tool status shows what the lock waits for"
	case errors.Is(err, gulmerr.ErrUnavailable):
		f.Advice = line.DaemonAdvice
	case errors.Is(err, joblock.ErrDrained):
		f.Status, f.Advice = q.options.ConflictStatus, line.DrainAdvice
	case errors.Is(err, gulmerr.ErrTryFailed), errors.Is(err, gulmerr.ErrTimedOut):
		f.Status, f.Advice = q.options.ConflictStatus, "gulm_tool locks --lockspace "+text.ShellWord(q.terms.Lockspace)+" shows the holder"
	case errors.Is(err, gulmerr.ErrPolicy):
		f.Advice = "all jobs in a lockspace need the same --lease, or none: use that of the running jobs (gulm_tool locks shows it); " +
			"to change it, first stop them on all hosts"
	case errors.Is(err, gulmerr.ErrDeadlock):
		f.Advice = "call the inner command directly; if it needs a --lock of its own, stop it on all hosts before you change that"
	case errors.Is(err, gulmerr.ErrPermission):
		f.Advice = line.SocketAdvice
	}
	return f
}
