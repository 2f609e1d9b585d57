package programs

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	"lock_gulmd/client/joblock"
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
}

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

func (p *Programs) noteExit(r *Record, exit proc.Exit) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.exit = exit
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
