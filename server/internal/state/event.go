package state

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// MaxEvents is how many of the newest events the state keeps.
const MaxEvents = 1000

// EventKind is what an event is about. The numbers stand in snapshots.
type EventKind uint8

// The kinds.
const (
	// MasterElected: Node is the server that has begun a new term.
	MasterElected EventKind = iota + 1
	ServerStarted
	ServerStopped
	ServerAdded
	ServerRemoved
	// DiskReplaced: By is the operator, empty for the master.
	DiskReplaced
	NodeLoggedIn
	NodeLoggedOut
	// NodeExpired: Text says why, and By is the operator if the node was not silent.
	NodeExpired
	// FenceFailed: By is "method/device", Text the outcome. It is repeated for another outcome only.
	FenceFailed
	// NodeFenced: By is "method/device", or says what else has proved it.
	NodeFenced
	// NodeAcknowledged: By is the operator.
	NodeAcknowledged
	LeasesEnded
	// FenceLied: a node whose power had been cut, as By said, has come back without a boot.
	FenceLied
	// NodeFencedByHand: By is the operator, Text the outcome.
	NodeFencedByHand
	// FencingPaused and FencingResumed: By is the operator, empty for the master.
	FencingPaused
	FencingResumed
	// JournalDirty: Node has left a journal that must be replayed.
	JournalDirty
	// JournalRecovery: By is the node that replays the journal of Node.
	JournalRecovery
	JournalRecovered
	// JournalFailed: Text says why the replay has failed.
	JournalFailed
	// ConfigurationChanged: By is the operator, Text the version and the comment; see ConfigurationVersion.
	ConfigurationChanged
	// UpgradeFinished: Text is the release whose additions are in use from now on.
	UpgradeFinished
	// DoubtOpened: committed entries may be missing, and nothing is granted until DoubtClosed.
	DoubtOpened
	DoubtClosed
	// ClusterRecovered: By is the operator who let this cluster begin with the state of an old one.
	ClusterRecovered
	// NodeReturned: an expired node was back before its first lease ended, and keeps its locks.
	NodeReturned
	// JobKilled: a node daemon has reported it. By names the reason, Text explains it and names the process.
	JobKilled
	// JobLost: the servers have taken the lock of a job away, or will after the fence. By and Text are as for JobKilled.
	JobLost
)

// eventTexts have the name of each kind for programs, and its sentence for people. Capital words
// stand for fields; " BY" and ": TEXT" are left out if these are empty.
var eventTexts = [...]struct{ name, text string }{
	MasterElected:        {"master_elected", "lock server NODE is master: TEXT"},
	ServerStarted:        {"server_started", "lock server NODE started"},
	ServerStopped:        {"server_stopped", "lock server NODE logged out"},
	ServerAdded:          {"server_added", "lock server NODE added"},
	ServerRemoved:        {"server_removed", "lock server NODE removed"},
	DiskReplaced:         {"disk_replaced", "new disk of lock server NODE admitted BY"},
	NodeLoggedIn:         {"node_logged_in", "node NODE logged in"},
	NodeLoggedOut:        {"node_logged_out", "node NODE logged out"},
	NodeExpired:          {"node_expired", "node NODE expired BY: TEXT"},
	FenceFailed:          {"fence_failed", "fence of node NODE BY: TEXT"},
	NodeFenced:           {"node_fenced", "node NODE fenced BY"},
	NodeAcknowledged:     {"node_acknowledged", "failure of node NODE acknowledged BY"},
	LeasesEnded:          {"leases_ended", "leases of node NODE ended BY"},
	FenceLied:            {"fence_lied", "node NODE has not booted, although its power was reported as cut BY"},
	NodeFencedByHand:     {"node_fenced_by_hand", "manual fence of node NODE BY: TEXT"},
	FencingPaused:        {"fencing_paused", "automatic fencing paused BY: TEXT"},
	FencingResumed:       {"fencing_resumed", "automatic fencing resumed BY: TEXT"},
	JournalDirty:         {"journal_dirty", "journal JID of node NODE in SPACE must be replayed"},
	JournalRecovery:      {"journal_recovery", "replay of journal JID of node NODE in SPACE begun BY"},
	JournalRecovered:     {"journal_recovered", "journal JID of node NODE in SPACE replayed BY"},
	JournalFailed:        {"journal_failed", "replay of journal JID of node NODE in SPACE failed BY: TEXT"},
	ConfigurationChanged: {"configuration_changed", "configuration changed BY: TEXT"},
	UpgradeFinished:      {"upgrade_finished", "upgrade finished: TEXT"},
	DoubtOpened:          {"doubt_opened", "committed entries may be lost, nothing is granted"},
	DoubtClosed:          {"doubt_closed", "locks are granted again: TEXT"},
	ClusterRecovered:     {"cluster_recovered", "cluster recovered BY: TEXT"},
	NodeReturned:         {"node_returned", "node NODE returned before its leases ended"},
	JobKilled:            {"job_killed", "JOB killed on node NODE: TEXT"},
	JobLost:              {"job_lost", "JOB lost its lock on node NODE: TEXT"},
}

// String returns the name for programs.
func (k EventKind) String() string {
	if k == 0 || int(k) >= len(eventTexts) {
		return "unknown"
	}
	return eventTexts[k].name
}

// Describe returns the event as a sentence.
func (e *Event) Describe() string {
	if e.Kind == 0 || int(e.Kind) >= len(eventTexts) {
		return e.Kind.String()
	}
	e = e.reworded()
	after := func(word, text string) string {
		if text == "" {
			return ""
		}
		return word + text
	}
	words := [...][2]string{
		{"NODE", e.Node},
		{"SPACE", e.Lockspace},
		{"JID", strconv.Itoa(int(e.JID))},
		{" BY", after(" by ", e.By)},
		{": TEXT", after(": ", e.Text)},
		{"JOB", e.job()},
	}
	// The console describes all events again and again. A strings.Replacer would take longer to be made than to work.
	var b strings.Builder
next:
	for text := e.template(); text != ""; {
		for i := range words {
			if rest, found := strings.CutPrefix(text, words[i][0]); found {
				b.WriteString(words[i][1])
				text = rest
				continue next
			}
		}
		b.WriteByte(text[0])
		text = text[1:]
	}
	return b.String()
}

// heldNothing is Event.By of a node whose expiry has ended all that it had.
const heldNothing = "its expiry, since it held nothing"

// template returns the sentence of eventTexts, or one that fits the cause of the event better.
func (e *Event) template() string {
	switch {
	case e.Kind == JobLost && e.By == byFailure: // it is also true before the fence
		return "node NODE failed while it ran JOB; the lock moves after the fence or the lease: TEXT"
	case e.Kind == JobKilled && e.By == ByOperator:
		return "JOB ended on node NODE: TEXT"
	case e.Kind == LeasesEnded && e.By == heldNothing:
		return "node NODE went silent; it held no locks, so it was not fenced"
	}
	return eventTexts[e.Kind].text
}

// reworded returns the event with plain words in place of RebootOperator and of a returnReason, whose stored forms cannot change.
func (e *Event) reworded() *Event {
	if rest, found := strings.CutPrefix(e.Text, nodeFailed+mayBeUnfinished); found && e.Kind == JobLost { // the template says so
		plain := *e
		plain.Text = "the job may not have finished" + rest
		return &plain
	}
	if e.By != RebootOperator && !strings.HasPrefix(e.By, returnedInTerm) && !strings.HasPrefix(e.Text, returnedInTerm) {
		return e
	}
	plain := *e
	plain.By = strings.Replace(strings.TrimPrefix(e.By, RebootOperator), returnedInTerm, "the restart of its lock server in term ", 1)
	plain.Text = strings.Replace(e.Text, returnedInTerm, "its lock server restarted in term ", 1)
	return &plain
}

// returnedInTerm begins a returnReason.
const returnedInTerm = "its return as a lock server in term "

// returnReason returns the stored reason for the end of an incarnation whose lock server has restarted.
func returnReason(term uint64) string { return returnedInTerm + strconv.FormatUint(term, 10) }

// versionFormat begins the Text of ConfigurationChanged.
const versionFormat = "version %d"

// configurationText returns the Text of ConfigurationChanged.
func configurationText(version uint64, comment string) string {
	text := fmt.Sprintf(versionFormat, version)
	if comment != "" {
		text += ": " + comment
	}
	return text
}

// ConfigurationVersion returns the version that an event of the kind ConfigurationChanged is about. It returns false for other
// kinds, and if the text was so long that its beginning is not kept.
func (e *Event) ConfigurationVersion() (version uint64, ok bool) {
	if e.Kind != ConfigurationChanged {
		return 0, false
	}
	_, err := fmt.Sscanf(e.Text, versionFormat, &version)
	return version, err == nil
}

// Event is a step that operators ask about afterwards. All servers have the same.
type Event struct {
	// Index is the log index of the command that brought it about; several events may share one.
	Index uint64
	// Stamp is when the master proposed that command, unix milliseconds.
	Stamp int64
	Kind  EventKind
	// NodeID names the node or lock server concerned, a server without an incarnation.
	member.NodeID
	// Lockspace is that of a journal or a job, JID that of a journal.
	Lockspace string
	JID       uint32
	// By and Text depend on the kind. They stand in snapshots, and two of their forms are read again: that of
	// configurationText by ConfigurationVersion, and that of returnReason by Describe.
	By, Text string
	// Lock is that of a job, "" if it is not known. Report identifies a killed job on its node. Neither is set below level 4.
	Lock   string
	Report uint64
}

// Fields lists the event.
func (e *Event) Fields(c *record.Coder) {
	record.Uint(c, 1, &e.Index)
	record.Int(c, 2, &e.Stamp)
	record.Uint(c, 3, &e.Kind)
	record.Nested(c, 4, &e.NodeID)
	record.String(c, 5, &e.Lockspace)
	record.Uint(c, 6, &e.JID)
	record.String(c, 7, &e.By)
	record.String(c, 8, &e.Text)
	c.Since(jobLevel)
	record.String(c, 9, &e.Lock)
	record.Uint(c, 10, &e.Report)
}

// Events returns the newest events, the oldest first, for reading only. They do not change, also
// while commands are applied.
func (s *State) Events() []Event { return s.events[max(0, len(s.events)-MaxEvents):] }

// note records an event of the command that is being applied.
func (s *State) note(e Event) {
	e.By, e.Text = member.Clip(e.By), member.Clip(e.Text)
	s.noted = append(s.noted, e)
}

// keepEvents completes the events of a command and keeps them. Clones share the elements, so none
// is changed or overwritten later.
func (s *State) keepEvents(index uint64, stamp int64) {
	if len(s.events) >= 2*MaxEvents {
		s.events = append(make([]Event, 0, 2*MaxEvents), s.Events()...)
	}
	for _, e := range s.noted {
		e.Index, e.Stamp = index, stamp
		s.events = append(s.events, e)
	}
	s.noted = s.noted[:0]
}

// journalEvents are the steps of journals that are events.
var journalEvents = [...]EventKind{
	journal.NoteDirty: JournalDirty, journal.NoteRecovery: JournalRecovery, journal.NoteRecovered: JournalRecovered,
	journal.NoteFailed: JournalFailed,
}

// earlyNameLevel is the level from which the event of a journal names a lockspace that ends later in the same entry.
const earlyNameLevel = 5

// noteJournals records the steps of journals.
func (s *State) noteJournals(notes []Note) {
	for i := range notes {
		n := &notes[i]
		if int(n.Kind) >= len(journalEvents) || journalEvents[n.Kind] == 0 {
			continue
		}
		space := n.Space
		if s.Level() < earlyNameLevel {
			space = s.locks.Space(n.Lockspace).Name
		}
		s.note(Event{
			Kind: journalEvents[n.Kind], NodeID: n.NodeID, Lockspace: strings.ToValidUTF8(space, "\uFFFD"), JID: uint32(n.JID),
			By: n.By.Node, Text: n.Text,
		})
	}
}

// endAttempt records the end of a fence attempt. A failure is an event, unless the same device has
// failed in the same way for this fence: a node that cannot be fenced is tried without end.
func (s *State) endAttempt(c FenceAttempted) reason.Reason {
	before, _ := s.members.Node(c.Node)
	known := slices.ContainsFunc(before.Fence.Attempts, func(a member.Attempt) bool {
		return !a.Open && a.Method == c.Method && a.Device == c.Device && a.Outcome == c.Outcome
	})
	why := s.members.NoteAttempt(c.NodeID, c.Attempt)
	if why == reason.None && c.Outcome != fenceOK && !known {
		s.note(Event{Kind: FenceFailed, NodeID: c.NodeID, By: c.Method + "/" + c.Device, Text: c.Outcome})
	}
	return why
}

// fenceOK is the outcome of an attempt that has succeeded, as in package fence.
const fenceOK = "ok"

// fenceEvents are the events at the end of a fence.
var fenceEvents = [...]EventKind{
	member.FenceSucceeded: NodeFenced, member.FenceAcknowledged: NodeAcknowledged, member.FenceLeaseEnded: LeasesEnded,
}

// noteCommand records the event of a command that has changed something and has no other part in it.
func (s *State) noteCommand(c Command, r *Result) {
	if r.Reason != reason.None {
		return
	}
	switch c := c.(type) {
	case ServerEntered:
		s.note(Event{Kind: ServerStarted, NodeID: member.NodeID{Node: c.Server}})
	case ServerLeft:
		s.note(Event{Kind: ServerStopped, NodeID: member.NodeID{Node: c.Server}})
	case RemoveDisk:
		s.note(Event{Kind: ServerRemoved, NodeID: member.NodeID{Node: c.Server}})
	case ReplaceDisk:
		s.note(Event{Kind: DiskReplaced, NodeID: member.NodeID{Node: c.Server}, By: c.Operator})
	case FenceManual:
		s.note(Event{Kind: NodeFencedByHand, NodeID: member.NodeID{Node: c.Node}, By: c.Operator, Text: manualOutcome(&c.ManualFence)})
	case PauseFencing:
		s.note(Event{Kind: FencingPaused, By: c.Operator, Text: c.Reason})
	case ResumeFencing:
		s.note(Event{Kind: FencingResumed, By: c.Operator, Text: c.Reason})
	case Configure:
		s.note(Event{Kind: ConfigurationChanged, By: c.Operator, Text: configurationText(c.Version, c.Comment)})
	case RaiseLevel:
		if s.disks.Cluster != "" { // else the cluster is being founded
			s.note(Event{Kind: UpgradeFinished, Text: c.Release})
		}
	case OpenDoubt:
		s.note(Event{Kind: DoubtOpened, Text: strings.Join(c.Absent, ", ")})
	case CloseDoubt:
		s.note(Event{Kind: DoubtClosed, Text: c.Reason})
	}
}

// manualOutcome says how a fence by hand has ended.
func manualOutcome(m *member.ManualFence) string {
	if m.Fenced {
		return "succeeded by " + m.By
	}
	return "failed"
}
