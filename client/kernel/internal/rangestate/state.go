package rangestate

import "slices"

// Phase is the part of its life that a delegation is in.
type Phase uint8

// The phases. From Abandoned on, and in Absent, the range has no local locks and gets none.
const (
	Absent    Phase = iota // the servers do not have the delegation
	Requested              // the first request is under way
	Resuming               // it is inherited from an earlier process, and the request for its terms is under way
	Held                   // no request for it is under way
	Upgrading              // the conversion to Exclusive is under way
	Yielding               // the kernel has been asked to weaken its locks for readers
	Reporting              // the reports of the inodes that readers cannot share are under way
	Offering               // the request for the inodes that only this node locks is under way
	Settling               // the conversion that follows Reporting or Offering is under way
	Abandoned              // the return has begun while a request is under way
	Returning              // the return waits for the answers to its reports
	Unlocking              // the unlock is under way
)

func (p Phase) String() string { return phases[p].name }

// Mode is the mode of a delegation.
type Mode uint8

// The modes. Each allows what those before it do.
const (
	None      Mode = iota
	Shared         // allows NL, CR and PR
	Exclusive      // allows all lock modes
)

// goal is what is to become of a delegation. A greater one replaces a lesser one.
type goal uint8

const (
	keep     goal = iota
	share         // readers wait for it to become Shared
	giveBack      // it is to be returned, unless the recall ends first
	discard       // it must be returned, since its list of excluded inodes may be wrong
)

// delay is why the reports for a goal cannot begin.
type delay uint8

const (
	noDelay         delay = iota
	forRoom               // the servers have been asked for room
	forRoomRecalled       // and have sent a recall since, which their answer may not take into account
	forNote               // the return could not be noted, and is retried after a pause
)

// Note is what the next process finds of a delegation. It inherits the stronger of the two modes.
type Note struct {
	// Held is None before the request and once the return has begun.
	Held Mode
	// Returning is set while the servers may lack a noted lock. The next process then reports all locks of the range.
	Returning Mode
}

// State is the state of one delegation. The zero value is Absent.
type State struct {
	// reports counts those without an answer. The delegation is unlocked or made Shared only at 0.
	reports int32
	phase   Phase
	// mode covers all local locks. The note covers it.
	mode  Mode
	goal  goal
	delay delay
	note  Note
	// optional: a refusal of the request under way is no conflict. It is false without a request.
	optional bool
	// untold: the kernel has yet to tell its locks to this process, and any of them may be local.
	untold bool
	// pinned: a result is unknown or a report is not noted, so only the next process may unlock the delegation.
	pinned bool
}

// phases is the table of the valid states.
var phases = [...]struct {
	name    string
	modes   []Mode
	maxGoal goal
	isBusy  bool // a request for the delegation is under way
}{
	Absent:    {"absent", []Mode{None}, keep, false},
	Requested: {"requested", []Mode{None}, giveBack, true},
	Resuming:  {"resuming", []Mode{Shared, Exclusive}, giveBack, true},
	Held:      {"held", []Mode{Shared, Exclusive}, discard, false},
	Upgrading: {"upgrading", []Mode{Shared}, giveBack, true},
	Yielding:  {"yielding", []Mode{Exclusive}, giveBack, false},
	Reporting: {"reporting", []Mode{Exclusive}, giveBack, false},
	Offering:  {"offering", []Mode{Shared, Exclusive}, giveBack, true},
	Settling:  {"settling", []Mode{Exclusive}, giveBack, true},
	Abandoned: {"abandoned", []Mode{None, Shared, Exclusive}, keep, true},
	Returning: {"returning", []Mode{None, Shared, Exclusive}, keep, false},
	Unlocking: {"unlocking", []Mode{None, Shared, Exclusive}, keep, true},
}

// IsValid reports whether the state is in the table, and its fields agree. No sequence of events leads to another one.
func (s State) IsValid() bool {
	row := phases[s.phase]
	switch {
	case !slices.Contains(row.modes, s.mode):
	case s.goal > row.maxGoal:
	case s.optional && !row.isBusy:
	case s.delay != noDelay && s.goal == keep:
	case s.mode > max(s.note.Held, s.note.Returning):
	default:
		return true
	}
	return false
}

// FromNote returns the state of a delegation that an earlier process has noted. The caller requests it in its Mode.
func FromNote(note Note) State {
	s := State{phase: Resuming, mode: max(note.Held, note.Returning), note: note, untold: true}
	if note.Returning != None {
		s.phase = Abandoned
	}
	return s
}

// Phase returns the phase.
func (s State) Phase() Phase { return s.phase }

// Mode returns the mode on which local locks may rely.
func (s State) Mode() Mode { return s.mode }

// Note returns what must be stored before the state takes effect.
func (s State) Note() Note { return s.note }

// IsBusy reports whether a request for the delegation is under way.
func (s State) IsBusy() bool { return phases[s.phase].isBusy }

// IsGivenUp reports whether the return has begun, or there is no delegation.
func (s State) IsGivenUp() bool { return s.phase == Absent || s.phase >= Abandoned }

// IsLeaving reports whether the delegation is given up, or is to be.
func (s State) IsLeaving() bool { return s.goal >= giveBack || s.IsGivenUp() }

// IsDelayed reports whether reports wait for the event DelayOver.
func (s State) IsDelayed() bool { return s.delay != noDelay }

// AwaitsRoom reports whether reports wait for room at the servers.
func (s State) AwaitsRoom() bool { return s.delay == forRoom || s.delay == forRoomRecalled }

// IsSteady reports whether a conversion or a change can begin.
func (s State) IsSteady() bool { return s.phase == Held && !s.IsLeaving() && !s.IsDelayed() }

// IsChanging reports whether it is open which inodes the delegation covers, or in which mode.
func (s State) IsChanging() bool { return s.phase == Reporting || s.awaitsTerms() }

func (s State) awaitsTerms() bool { return s.phase == Offering || s.phase == Settling }

// IsUnsettled reports whether a change has begun and not succeeded, so that the excluded inodes are not known.
func (s State) IsUnsettled() bool {
	return s.phase == Reporting || s.phase == Settling || s.goal == discard
}

// Route says who decides on a new lock in the range.
type Route uint8

// The routes.
const (
	ToServers Route = iota
	Parked          // it waits for the action Unpark
	ByTerms         // the servers if its inode is excluded, otherwise this node
)

// Route returns the route of a new lock.
func (s State) Route() Route {
	servesOn := s.AwaitsRoom() && !s.IsUnsettled() // the kernel may need locks in order to release others
	switch {
	case s.IsLeaving() && !servesOn:
		return ToServers
	case s.phase == Requested, s.phase == Resuming, s.IsChanging():
		return Parked
	}
	return ByTerms
}

// Grants reports whether a local lock may now get a lock mode that needs such a delegation.
func (s State) Grants(needed Mode) bool {
	return needed <= s.mode && !s.IsChanging() && !s.IsGivenUp()
}
