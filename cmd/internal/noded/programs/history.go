package programs

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	"lock_gulmd/client/joblock"
	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
)

// history has the run of a session, which gets one line in the log when it is over.
type history struct {
	// Run is nil for none.
	Run *run `json:"run,omitempty"`
	// Closed: the session is about to end, and has had its line.
	Closed bool `json:"closed,omitempty"`
	// Finished is what the servers get of it from then on, nil for a run without a lock.
	Finished *gulmv1.FinishedRun `json:"finished,omitempty"`
}

// parentPatience is how long a logout waits for the parent of a command to tell its exit status.
const parentPatience = time.Second

// run is a gulmv1.Run as it is stored. It is replaced, and never changed.
type run struct {
	Lockspace []byte `json:"lockspace,omitempty"`
	Lock      []byte `json:"lock,omitempty"`
	Token     uint64 `json:"token,omitempty"`
	// Since is the time since boot of its grant, or before that of its request; 0 if it is not known.
	Since  time.Duration    `json:"since,omitempty"`
	Result gulmv1.RunResult `json:"result,omitempty"`
	Reason string           `json:"reason,omitempty"`
}

// note takes what a program says about its run, which may be nil. now is the time since boot.
func (h *history) note(told *gulmv1.Run, now time.Duration) {
	if told == nil || h.Closed {
		return
	}
	clip := func(name []byte) []byte { return name[:min(len(name), maxKillText)] }
	next := &run{
		Lockspace: clip(told.GetLockspace()), Lock: clip(told.GetLock()), Token: told.GetToken(),
		Since:  now - time.Duration(min(max(told.GetWaitedMs(), 0), now.Milliseconds()))*time.Millisecond,
		Result: told.GetResult(), Reason: text.Clip(told.GetReason(), joblock.MaxReason),
	}
	if known := h.Run; known != nil && known.Token != 0 { // a conversion gives another token
		next.Token, next.Since = known.Token, known.Since
	}
	h.Run = next
}

// noteRun is history.note for what a program says unchecked. On the socket of one lockspace it must not name the lock of another, for
// the log or for the report of a kill. The caller holds mu.
func (p *Programs) noteRun(r *Record, told *gulmv1.Run) {
	if only := r.user().Lockspace; told != nil && only != "" && only != string(told.GetLockspace()) {
		told = &gulmv1.Run{Result: told.GetResult(), Reason: told.GetReason(), WaitedMs: told.GetWaitedMs()}
	}
	r.History.note(told, p.kernel.Uptime())
}

// noteToken takes a grant of which the program has not told.
func (h *history) noteToken(token uint64, since time.Duration) {
	if h.Run != nil && h.Run.Token == 0 {
		granted := *h.Run
		granted.Token, granted.Since = token, since
		h.Run = &granted
	}
}

// NoteRun implements gulmv1.LocalServiceServer.
func (s Service) NoteRun(ctx context.Context, req *gulmv1.NoteRunRequest) (*gulmv1.NoteRunReply, error) {
	p := s.Programs
	r, err := p.Own(ctx, req.GetLoginId())
	if err != nil {
		return nil, err
	}
	if !mayName(ctx, req.GetRun().GetLockspace()) {
		return nil, gulmerr.New(gulmerr.ErrPermission, "this socket is for another lockspace")
	}
	_ = p.update(r, func() { r.History.note(req.GetRun(), p.kernel.Uptime()) }) // else only the next process of the daemon lacks it
	return &gulmv1.NoteRunReply{}, nil
}

// noteResult takes the run of a logout, which saves the record anyway.
func (p *Programs) noteResult(r *Record, told *gulmv1.Run) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.noteRun(r, told)
}

// NoteExit takes the end of a program from the kernel or from its parent, whichever knows it first.
func (p *Programs) NoteExit(r *Record, exit proc.Exit) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.exit = cmp.Or(r.exit, exit)
}

// awaitParent waits for the exit status of a command whose parent is gulm_tool. Before Linux 6.15, only that is sure to learn it.
func (p *Programs) awaitParent(r *Record) {
	isDue := func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		hasParent := r.Request.ID != "" && r.Terms.Exec.Launcher != "" && (r.Terms.Until != 0 || r.Grant.Lease != 0)
		return hasParent && r.exit == "" && r.Ending.Reason == 0 && !r.LoggedOut && !r.History.Closed
	}
	for began := time.Now(); isDue() && time.Since(began) < parentPatience; {
		if !p.Pause(2 * time.Millisecond) {
			return
		}
	}
}

// FinishedRun returns the result for the logout of a session, nil for none.
func (p *Programs) FinishedRun(r *Record) *gulmv1.FinishedRun {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.History.Finished
}

// noteFinished sets history.Finished, given what resultOf has returned.
func (p *Programs) noteFinished(r *Record, x run, result, reason string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := &gulmv1.FinishedRun{
		Outcome: gulmv1.JobOutcome_JOB_OUTCOME_FAILED, Detail: cmp.Or(reason, result), DurationMs: (p.kernel.Uptime() - x.Since).Milliseconds(),
		Timed: r.Terms.Until != 0, Scheduled: r.Hold.For != 0,
	}
	if x.Reason == line.NoResult && result == "released" {
		result = "unknown"
	}
	switch result {
	case "skipped":
		return
	case "unknown":
		f.Outcome, f.Detail = gulmv1.JobOutcome_JOB_OUTCOME_UNKNOWN, ""
	case "released", "exit 0":
		f.Outcome, f.Detail = gulmv1.JobOutcome_JOB_OUTCOME_SUCCEEDED, ""
	case "signal SIGTERM", "exit 143":
		f.Outcome = gulmv1.JobOutcome_JOB_OUTCOME_STOPPED
	case "killed":
		if r.Request.Unit != "" && r.exit == "exit 1" { // the unit has failed while it stopped
			f.Detail += ", and its stop has failed"
		} else if r.Ending.Reason == joblife.ByOperator || r.Ending.Reason == joblife.ShuttingDown {
			f.Outcome = gulmv1.JobOutcome_JOB_OUTCOME_STOPPED
		}
	}
	if x.Token != 0 {
		r.History.Finished = f
	}
}

// closeHistory logs the run of a session that is about to end. After save, the next process of the daemon does not log it again.
func (p *Programs) closeHistory(r *Record) (save func()) {
	p.mu.Lock()
	h := r.History
	r.History.Closed = true
	p.mu.Unlock()
	if h.Closed && r.IsOnlyHeld() {
		p.Log.Info("minimum hold of a finished job continues", "process", r, "session", p.Session(r), "hold", p.holdLeft(r))
	}
	if h.Closed || h.Run == nil {
		return func() {}
	}
	p.logRun(r, *h.Run)
	return sync.OnceFunc(func() { _ = p.update(r, func() {}) }) // else the line may be repeated
}

func (p *Programs) logRun(r *Record, x run) {
	if x.Result == gulmv1.RunResult_RUN_RESULT_REPEATED {
		return
	}
	lock, slot := names.SplitJob(string(x.Lock))
	attrs := []any{"lockspace", string(x.Lockspace), "resource", lock}
	if slot != "" {
		attrs = append(attrs, "slot", strings.TrimPrefix(slot, "slot "))
	}
	attrs = append(attrs, "token", x.Token, "user", proc.UserName(r.UID), "process", r, "session", p.Session(r))
	if x.Since != 0 {
		attrs = append(attrs, "dur", (p.kernel.Uptime() - x.Since).Round(time.Millisecond))
	}
	result, reason := p.resultOf(r, x)
	p.noteFinished(r, x, result, reason)
	attrs = append(attrs, "result", result)
	if reason != "" {
		attrs = append(attrs, "reason", reason)
	}
	if operator := p.orderOf(r).Operator; operator != "" {
		attrs = append(attrs, "operator", operator)
	}
	if left := p.holdLeft(r); left > 0 {
		attrs = append(attrs, "hold", left.Round(time.Millisecond))
	}
	p.Log.Info("run has ended", attrs...)
}

// resultOf returns what is known of how a run has ended. A kill comes first, since a job may answer SIGTERM with success.
func (p *Programs) resultOf(r *Record, x run) (result, reason string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case x.Result == gulmv1.RunResult_RUN_RESULT_SKIPPED:
		return "skipped", x.Reason
	case r.Ending.Reason != 0:
		return "killed", jobs.Why[r.Ending.Reason]
	case x.Result == gulmv1.RunResult_RUN_RESULT_FAILED:
		return "failed", x.Reason
	case x.Result == gulmv1.RunResult_RUN_RESULT_RELEASED:
		return "released", ""
	case r.Terms.Exec.isForParent(): // a script has not released its lock, and the status of its coprocess says nothing about the work
		return "unknown", ""
	}
	return cmp.Or(string(r.exit), "unknown"), ""
}
