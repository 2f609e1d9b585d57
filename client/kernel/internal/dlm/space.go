package dlm

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"strconv"
	"strings"
	"sync"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/timing"
)

const (
	// retryPause is the pause after a step that has failed.
	retryPause = time.Second
	// enterPause is the pause before another attempt to become a member.
	enterPause = 100 * time.Millisecond
	// journalPause is the pause before GFS2 is asked again for its journal. The first mount replays all before it has one.
	journalPause = time.Second
)

// space follows a lockspace of the kernel from its first uevent until it is left.
type space struct {
	*Controller
	name  string
	note  *spaceNote
	news  chan struct{}
	ended chan struct{}
	// unanswered: the kernel began to join under this process, and the servers have not answered. Guarded by mu.
	unanswered bool
	// outages are the members that the last check of the paths did not reach. Guarded by mu.
	outages map[node]outage
	// gone are the failed members of the view that this process has listed last. Guarded by mu.
	gone []machine.ViewMember

	// Only run uses these. leaveViews uses views, which do not change any more then.
	views     Views
	entered   bool         // EnterViews has succeeded
	leaving   bool         // LeaveViews has been called
	over      bool         // Leave has succeeded
	confirmed machine.View // the newest that this process has confirmed
	// toldJournal is what this process has told the servers last.
	toldJournal int
	// recovering is the view whose recovery has been awaited since began.
	recovering uint64
	began      time.Time
	// listing is the time for which a join has waited for the others to confirm the list.
	listing outage
	// leaveAsked is when this process learned that the kernel leaves cleanly, zero before.
	leaveAsked time.Time
	// scanned is the view in which this process has last searched /proc for the thread of OCFS2.
	scanned uint64
	retrying

	viewMu sync.Mutex
	newest machine.View
	// completed is the last view that became ready, with the members that it has recovered, and before the one before that.
	before, completed machine.View
}

// wake makes run look at the lockspace again.
func (s *space) wake() {
	timing.WakeUp(s.news)
}

// onView is called for each phase of a view.
func (s *space) onView(v machine.View) {
	s.viewMu.Lock()
	if v.Phase == machine.ViewReady && v.Number != s.completed.Number {
		s.before, s.completed = s.completed, v
		s.completed.Gone = s.newest.Gone
	}
	s.newest = v
	s.viewMu.Unlock()
	s.wake()
}

func (s *space) view() machine.View {
	s.viewMu.Lock()
	defer s.viewMu.Unlock()
	return s.newest
}

// run brings the kernel to where the newest view and the uevents want it, step by step. Each step can be
// repeated, also by the next process.
func (s *space) run() {
	defer close(s.ended)
	wait := spaceWait(machine.WaitKernelLockspace, s.name, causeStep)
	defer s.Waits.Clear(wait)
	failing := false
	for {
		next, err := s.step(s.ctx)
		s.Waits.Track(wait, "a mount, unmount or recovery does not continue", err)
		switch {
		case s.ctx.Err() != nil:
			return
		case errors.Is(err, errNoPath) && !errors.Is(err, errLasting): // the member may only be slow
			next = retryPause
		case err != nil:
			if !failing {
				s.Log.Error("kernel lockspace waits", "lockspace", s.name, "err", err)
			}
			failing, next = true, retryPause
		case next < 0:
			return
		default:
			failing = false
		}
		var timer <-chan time.Time
		if next > 0 {
			timer = time.After(next)
		}
		select {
		case <-s.news:
		case <-s.lost:
			s.mustRetry = true
		case <-timer:
		case <-s.ctx.Done():
			return
		}
	}
}

// done is what step returns when there is nothing more to do.
const done = -1

// step does what can be done now. It returns when to look again: 0 for the next news, done for never.
func (s *space) step(ctx context.Context) (time.Duration, error) {
	s.mu.Lock()
	note := *s.note
	s.mu.Unlock()
	if s.views == nil {
		views, err := s.cluster().JoinViews(ctx, s.name, client.JoinOptions{Policy: client.PolicyFence})
		if err != nil {
			return s.refuse(err)
		}
		s.answered()
		s.views, s.checkAt = views, time.Now().Add(retryPause) // the process before may have started a recovery
		if c, ok := views.(*centralViews); ok {
			s.lost = c.space.Lost()
		}
	}
	if note.Left {
		return s.leaveKernel(ctx)
	}
	if !s.entered {
		if err := s.saveJoining(); err != nil {
			return 0, err
		}
		wait := spaceWait(machine.WaitRecovery, s.name, causeStep)
		err := s.views.EnterViews(ctx, s.onView)
		if errors.Is(err, client.ErrInUse) {
			s.Waits.Set(wait, "the mount waits until the other members have recovered what this node left before it booted")
			return enterPause, nil
		}
		s.Waits.Clear(wait)
		if err != nil {
			return 0, err
		}
		s.entered = true
	}
	if note.Canceled && note.Joining {
		return s.cancelJoin(ctx, fmt.Errorf("%w: see the earlier lines of the log, then mount again", errNoPath))
	}
	if note.Leaving && s.beginLeave(note.Withdrawn || s.hasWithdrawn()) {
		return 0, nil // the others go on without this node, which must not start any more
	}

	if err := s.retryRecovery(ctx); err != nil {
		return 0, err
	}
	next, err := s.doPhase(ctx, s.view(), note.Joining)
	if note.Leaving && next == 0 {
		next = pollPeriod // no event says that the leave can begin
	}
	return s.untilCheck(next), err
}

// saveJoining keeps a mount out of the views while its note cannot be saved. It could not start, and all members would wait for it.
func (s *space) saveJoining() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.note.Joining {
		return nil
	}
	return s.save()
}

// doPhase does what the phase of a view asks for.
func (s *space) doPhase(ctx context.Context, v machine.View, joining bool) (time.Duration, error) {
	switch v.Phase {
	case machine.ViewStopping:
		if err := s.stop(); err != nil {
			return 0, err
		}
		return 0, s.confirm(ctx, v)
	case machine.ViewListing:
		if err := s.stop(); err != nil {
			return 0, err
		}
		return s.confirmList(ctx, v, joining)
	case machine.ViewStarting:
		return s.restart(ctx, v)
	case machine.ViewReady:
		if _, known := s.journal(); !known {
			return journalPause, nil
		}
		return 0, s.confirm(ctx, v)
	}
	return 0, nil
}

// confirm tells the servers once that a phase is done, and which journal this node has. The last phase is done when the file system
// is mounted.
func (s *space) confirm(ctx context.Context, v machine.View) error {
	journal, _ := s.journal()
	isTold := s.confirmed.Number == v.Number && s.confirmed.Phase == v.Phase
	if isTold && journal == s.toldJournal {
		return nil
	}
	if err := s.views.ConfirmView(ctx, v, journal); err != nil {
		return err
	}
	s.confirmed, s.toldJournal = v, journal
	return nil
}

// refuse tells the kernel that it cannot join.
func (s *space) refuse(why error) (time.Duration, error) {
	if s.ctx.Err() != nil {
		return 0, why
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.note.Joining {
		return 0, why
	}
	s.Log.Error("kernel lockspace is refused", "lockspace", s.name, "err", why)
	const accessDenied, noRoute = "-13", "-113"
	answer := accessDenied
	if errors.Is(why, errNoPath) {
		answer = noRoute
	}
	if err := s.removeConfig(); err != nil {
		return 0, err
	}
	if err := s.write("event_done", answer); err != nil {
		return 0, err
	}
	s.forget()
	return done, nil
}

func (s *space) write(key, value string) error {
	return s.Kernel.WriteFile(lockspaces+"/"+s.name+"/"+key, value)
}

// stop makes the kernel stop using the lockspace, if it uses it.
func (s *space) stop() error {
	if err := s.stopKernel(); err != nil {
		return err
	}
	if err := s.awaitRead(); err != nil {
		return err
	}
	if err := s.noteSlotless(); err != nil { // a stop precedes each loss of slots and each removal of a member
		return err
	}
	return s.finishStop()
}

func (s *space) stopKernel() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.note.Run == stopped {
		return nil
	}
	status, err := s.recoverStatus(s.name)
	if err != nil {
		return err
	}
	if s.note.Run != stopping { // else a killed process has noted it, and the status may be reset
		s.note.Run, s.note.OldSlots, s.note.Slots = stopping, s.note.OldSlots || s.note.Slots, false
	}
	if status != 0 {
		s.note.Unread = nil
	}
	if status&membersDone != 0 { // noteProgress may not have seen it
		s.note.Kept = nil
	}
	s.note.Slots = s.note.Slots || status&slotsDone != 0
	for i := range s.note.Members { // the recovery may have begun or finished unobserved
		m := &s.note.Members[i]
		m.Known, m.Recovered = true, m.Recovered || status&recovered != 0
	}
	if err := s.save(); err != nil {
		return err
	}
	return s.write("control", "0")
}

// finishStop notes that the kernel's thread is idle, and lets other lockspaces start. The next start hides withdrawn members again.
func (s *space) finishStop() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.note.Run == stopped && !s.note.Hiding {
		return nil
	}
	if err := s.show(); err != nil {
		return err
	}
	if s.note.Run != stopped {
		s.note.Run, s.note.Unread, s.note.OldSlots = stopped, nil, s.note.Slots || s.hasOldSlots(s.name, s.note)
	}
	return s.save()
}

// restart starts the kernel once in a view, and confirms the view when the recovery has finished.
func (s *space) restart(ctx context.Context, v machine.View) (time.Duration, error) {
	if s.confirmed.Number == v.Number && s.confirmed.Phase == v.Phase {
		return 0, nil
	}
	if !s.hasStarted(v) {
		if complete, err := s.list(ctx, v); err != nil || !complete {
			return pollPeriod, err
		}
		switch err := s.start(v); {
		case errors.Is(err, errNotYet):
			return pollPeriod, nil
		case err != nil:
			return 0, err
		}
	}
	if err := s.hideOwnEntry(); err != nil {
		return 0, err
	}
	if s.recovering != v.Number {
		s.recovering, s.began = v.Number, time.Now()
	}
	if err := s.answerJoin(); err != nil {
		return 0, err
	}

	status, err := s.recoverStatus(s.name)
	if err != nil {
		return 0, err
	}
	if err := s.noteProgress(status); err != nil {
		return 0, err
	}
	if status&(slotsDone|recovered) == 0 && time.Since(s.began) > portTimeout {
		return s.watchRecovery(ctx, v)
	}
	if status&recovered == 0 {
		if time.Since(s.began) > s.servers.Expiry() {
			return s.watchRecovery(ctx, v) // without pings nothing else notices a broken path: mounts and unmounts wait
		}
		return pollPeriod, nil
	}
	s.Log.Info("kernel lockspace has recovered", "lockspace", s.name, "dur", time.Since(s.began))
	return 0, s.confirm(ctx, v)
}

// hasStarted reports whether the kernel was started in this view.
func (s *space) hasStarted(v machine.View) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.note.Run == running && s.note.Started == v.Number
}

// resumeStart continues where a former process was killed during a start. As long as the status is 0, no member has got further than to
// wait for this one, so the kernel is stopped, to be started again.
func (s *space) resumeStart() (isRunning bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.note.Run != starting {
		return false, nil
	}
	status, err := s.recoverStatus(s.name)
	if err != nil {
		return false, err
	}
	if status != 0 {
		return true, s.started()
	}
	return false, s.write("control", "0")
}

// start starts the kernel with the members that it was told.
func (s *space) start(v machine.View) error {
	if isRunning, err := s.resumeStart(); err != nil || isRunning {
		return err
	}
	if err := s.awaitRead(); err != nil {
		return err
	}
	unread := &unreadStart{After: s.newestRecovery().number} // not under mu: the log can be long
	s.mu.Lock()
	defer s.mu.Unlock()
	s.note.Unread = nil
	if err := s.hide(); err != nil {
		return err
	}
	if s.note.Joining {
		if err := s.write("id", strconv.FormatUint(uint64(ID(s.name)), 10)); err != nil {
			return err
		}
	}
	s.note.Run, s.note.Started, s.note.Unread = starting, v.Number, unread
	if err := s.save(); err != nil {
		return err
	}
	if err := s.write("control", "1"); err != nil {
		return err
	}
	s.note.Unread.Written = true
	return s.started()
}

func (s *space) started() error {
	s.note.Run, s.checkAt, s.recovering = running, time.Now().Add(retryPause), 0
	for i := range s.note.Members {
		s.note.Members[i].Known = true
	}
	return s.save()
}

// ID returns the number by which all nodes know a lockspace of the kernel; POSIX locks have it, too.
func ID(name string) uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name)) // never fails
	return h.Sum32()
}

// answerJoin tells the kernel that it is a member.
func (s *space) answerJoin() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.note.Joining {
		return nil
	}
	if err := s.write("event_done", "0"); err != nil {
		return err
	}
	s.note.Joining = false
	return s.save()
}

// beginLeave asks the servers once to end the membership. It returns false while that has to wait.
func (s *space) beginLeave(withdrawn bool) bool {
	wait := spaceWait(machine.WaitRecovery, s.name, causeLeave)
	switch {
	case s.leaving:
	case !withdrawn && s.delaysLeave():
		s.Waits.Set(wait, "the unmount waits until the kernel has finished the current recovery")
	default:
		s.Waits.Clear(wait)
		s.leaving = true
		s.tasks.Go(func() { s.leaveViews(withdrawn) })
	}
	return s.leaving
}

// leaveViews returns when all other members have stopped.
func (s *space) leaveViews(withdrawn bool) {
	if withdrawn {
		s.askForReport()
	}
	err := s.views.LeaveViews(s.ctx, withdrawn)
	if s.ctx.Err() != nil {
		return
	}
	if err != nil {
		s.Log.Error("kernel lockspace cannot be left", "lockspace", s.name, "err", err)
		s.Waits.Track(spaceWait(machine.WaitKernelLockspace, s.name, causeLeave), "the lockspace cannot be left; restart gulm_noded", err)
		return
	}
	s.mu.Lock()
	s.note.Left = true
	if err := s.save(); err != nil {
		s.Log.Error("kernel lockspace is not noted", "lockspace", s.name, "err", err)
	}
	s.mu.Unlock()
	s.wake()
}

// leaveKernel lets the kernel end the lockspace.
func (s *space) leaveKernel(ctx context.Context) (time.Duration, error) {
	if err := s.stop(); err != nil {
		return 0, err
	}
	if !s.over {
		if err := s.views.Leave(ctx); err != nil {
			return 0, err
		}
		s.over = true
	}
	nodes := s.nodeStates()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.save(); err != nil { // or the next process could take the note for that of the next mount
		return 0, err
	}
	if err := s.prepareShutdown(nodes); err != nil {
		return 0, err
	}
	if err := s.removeConfig(); err != nil {
		return 0, err
	}
	if err := s.write("event_done", "0"); err != nil {
		return 0, err
	}
	s.Log.Info("kernel lockspace left", "lockspace", s.name)
	s.forget()
	return done, nil
}

// removeConfig removes the lockspace from configfs. The caller holds mu.
func (s *space) removeConfig() error {
	nodes, _ := s.Kernel.ReadDir(s.config() + "/nodes") // a former process may have removed it
	for _, n := range nodes {
		if err := s.rmdir(s.config() + "/nodes/" + n); err != nil {
			return err
		}
	}
	return s.rmdir(s.config())
}

// forget removes a lockspace that the kernel has ended, so nothing may be retried for it. The caller holds mu.
func (s *space) forget() {
	delete(s.notes.Lockspaces, s.name)
	delete(s.spaces, s.name)
	s.lastLeft = time.Now()
	if err := s.save(); err != nil { // the next successful save drops the note
		s.Log.Error("end of a kernel lockspace is not noted", "lockspace", s.name, "err", err)
	}
}

// joiningLine is the first line of a lockspace in the kernel's log.
const joiningLine = "joining the lockspace group..."

// parseLog returns what a line of the kernel's log says about joining and leaving: "joining", "leaving", or ""
// when that is done. Other lines have no name.
func parseLog(line string) (name, asked string) {
	text, ok := strings.CutPrefix(line, "dlm: ")
	if !ok {
		return "", ""
	}
	name, what, ok := strings.CutLast(text, ": ") // a name may contain that, too
	if !ok {
		return "", ""
	}
	name = strings.ReplaceAll(name, "/", "!") // as in sysfs
	switch {
	case what == joiningLine:
		return name, "joining"
	case what == "leaving the lockspace group...":
		return name, "leaving"
	case strings.HasPrefix(what, "group event done"):
		return name, ""
	}
	return "", ""
}
