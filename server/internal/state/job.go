package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

const (
	// jobLevel is the level from which the state has events of jobs.
	jobLevel = 4
	// watcherLevel is the level from which the watcher of a leader is not taken for a job.
	watcherLevel = 5
	// MaxJobEvents is the share of jobs in MaxEvents: a job that is killed every minute must not displace the fences.
	MaxJobEvents = MaxEvents / 2
	// maxLostJobs bounds the events of one failure, which the alert program gets before that of the fence.
	maxLostJobs = 32
	// byFailure is Event.By of a job whose node has failed. Its lock is retained at first.
	byFailure = "node_failed"
	// nodeFailed and mayBeUnfinished begin its Text.
	nodeFailed, mayBeUnfinished = "the node failed", ", and the job may not have finished"
	// ByOperator is Event.By of a job that an operator has ended. Its Text names the operator.
	ByOperator = "operator"
)

// Job is a session that holds the lock of its job. Whether the job has finished, and only its minimum hold keeps the session, is
// not in the state.
type Job struct {
	// Daemon is the session of its node daemon, 0 for none.
	Session, Daemon uint64
	member.NodeID
	// Process is the name of the process, with its ID if that is known.
	Process         string
	Lockspace, Lock string
	Wait            member.JobWait
	// Since is when the lock was granted, the masters' unix milliseconds.
	Since int64
	// Announced is the value that it announces as a leader, "" for none. It need not be UTF-8.
	Announced string
}

// Jobs returns all jobs, the oldest first. It looks at one lock of each session.
func (s *State) Jobs() (all []Job) {
	sessions := s.members.Sessions()
	for i := range sessions {
		if j, ok := s.jobOf(&sessions[i]); ok {
			all = append(all, j)
		}
	}
	slices.SortStableFunc(all, func(a, b Job) int { return cmp.Compare(a.Since, b.Since) })
	return all
}

// jobOf returns the job of a session. Older clients do not announce theirs, so every holder in the default lockspace counts.
func (s *State) jobOf(x *member.Session) (Job, bool) {
	number, name, since := s.locks.FirstHeld(lock.Session(x.Number))
	if number == 0 {
		return Job{}, false
	}
	lockspace := s.locks.Space(number).Name
	if x.Job == member.JobWaitUnknown && lockspace != jobsLockspace {
		return Job{}, false
	}
	if s.Level() >= watcherLevel && names.IsAnnouncement(string(name)) {
		return Job{}, false
	}
	process := x.Process
	if x.Program.PID != 0 {
		process = fmt.Sprintf("%s[%d]", process, x.Program.PID)
	}
	return Job{
		Session: x.Number, Daemon: x.Program.Daemon, NodeID: member.NodeID{Node: x.Node, Incarnation: x.Incarnation},
		Process: process, Lockspace: lockspace, Lock: string(name), Wait: x.Job, Since: since, Announced: x.Announcement.Value,
	}, true
}

// ReportKill records the event JobKilled, unless that of the same Node and Report is still kept. Refused with Invalid if a name is too long.
type ReportKill struct {
	member.NodeID
	// The other fields become those of the Event.
	Report                    uint64
	Lockspace, Lock, By, Text string
}

func (ReportKill) command() {}

// Fields lists the command.
func (r *ReportKill) Fields(c *record.Coder) {
	record.Nested(c, 1, &r.NodeID)
	record.Uint(c, 2, &r.Report)
	record.String(c, 3, &r.Lockspace)
	record.String(c, 4, &r.Lock)
	record.String(c, 5, &r.By)
	record.String(c, 6, &r.Text)
}

func (s *State) reportKill(c ReportKill) Result {
	if len(c.Lockspace) > member.MaxLockspaceName || len(c.Lock) > lock.MaxName {
		return Result{Reason: reason.Invalid}
	}
	repeats := func(e Event) bool { return e.Kind == JobKilled && e.Report == c.Report && e.Node == c.Node }
	if !slices.ContainsFunc(s.Events(), repeats) {
		s.noteJob(Event{Kind: JobKilled, NodeID: c.NodeID, Report: c.Report, Lockspace: c.Lockspace, Lock: c.Lock, By: c.By, Text: c.Text})
	}
	return Result{}
}

// noteJobsOfFailed records the jobs of a failed node before its locks are retained. A machine that has lost power reports nothing.
func (s *State) noteJobsOfFailed(id member.NodeID) {
	var sessions []uint64
	for x := range s.members.SessionsOf(id.Node) {
		sessions = append(sessions, x.Number)
	}
	s.noteLostJobs(sessions, byFailure, nodeFailed)
}

// noteJobsOfSilent records the jobs of a silent session and of its programs, before they are ended.
func (s *State) noteJobsOfSilent(session uint64) {
	s.noteLostJobs(append(s.members.Programs(session), session), "session_silent", "its session fell silent")
}

func (s *State) noteLostJobs(sessions []uint64, by, why string) {
	if s.Level() < jobLevel {
		return
	}
	var lost []Event
	for _, number := range sessions {
		x, _ := s.members.Session(number)
		if j, ok := s.jobOf(&x); ok {
			s.noteLostRun(&x, &j, why)
			text := why + mayBeUnfinished + "; process " + j.Process
			lost = append(lost, Event{Kind: JobLost, NodeID: j.NodeID, Lockspace: j.Lockspace, Lock: j.Lock, By: by, Text: text})
		}
	}
	if more := len(lost) - maxLostJobs; more > 0 {
		lost = lost[:maxLostJobs]
		lost[maxLostJobs-1].Text += fmt.Sprintf("; %d more of the node's jobs lost theirs", more)
	}
	for _, e := range lost {
		s.noteJob(e)
	}
}

// noteJob is note for an event of a job. Beyond MaxJobEvents it replaces the oldest of those.
func (s *State) noteJob(e Event) {
	e.Lockspace, e.Lock = strings.ToValidUTF8(e.Lockspace, "\uFFFD"), strings.ToValidUTF8(e.Lock, "\uFFFD") // as a snapshot would
	s.note(e)
	kept := s.Events()
	oldest := slices.IndexFunc(kept, isJobEvent)
	if oldest >= 0 && countJobEvents(kept)+countJobEvents(s.noted) > MaxJobEvents {
		s.events = slices.Concat(kept[:oldest], kept[oldest+1:]) // a copy, since clones share the elements
	}
}

// MayStillRun reports whether an event is about a job whose node has failed and is not fenced yet.
func (s *State) MayStillRun(e *Event) bool {
	if e.Kind != JobLost || e.By != byFailure {
		return false
	}
	n, _ := s.members.Node(e.Node)
	return n.State == member.Expired && n.Incarnation == e.Incarnation
}

func isJobEvent(e Event) bool { return e.Kind == JobKilled || e.Kind == JobLost }

func countJobEvents(events []Event) (n int) {
	for i := range events {
		if isJobEvent(events[i]) {
			n++
		}
	}
	return n
}

// job names the job of an event.
func (e *Event) job() string {
	if e.Lock == "" {
		return "job"
	}
	return fmt.Sprintf("job %s in lockspace %s", names.QuoteJob(e.Lock), e.Lockspace)
}
