package state

import (
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/view"
)

// State is the whole replicated state. Use New. Not safe for concurrent use.
type State struct {
	sampled sampled // empty but with the build tag invariants

	index    uint64 // of the last command
	term     uint64 // of the present master
	master   string
	limits   Limits
	left     []string // servers that logged out cleanly, sorted
	members  member.Registry
	retained *retained.Table // shared by locks and journals
	locks    *lock.Table
	journals journal.Ledger
	views    view.Table
	numbers  []numbers // one for each session, by session
	breaker  Breaker
	vanished []member.NodeID // see Vanished
	doubt    Doubt
	booted   ClusterBoot
	clock    int64  // see Clock
	returnBy int64  // see ReturnBy
	lease    uint32 // see ClusterLease
	disks    Disks
	configs  []Configuration // see Configurations
	upgrade  Upgrade
	next     Next
	runs     lastRuns
	events   []Event // the newest, see Events
	noted    []Event // of the command that is being applied
	digest   uint64  // over everything that was ever answered, and the totals then
}

// New returns an empty state.
func New() *State {
	entries := &retained.Table{}
	return &State{retained: entries, locks: lock.New(lock.Limits{}, entries), journals: journal.New(entries)}
}

// Clone returns a copy for reading only, cheap enough to be made between two
// commands of a busy master; see lock.Table.Clone.
func (s *State) Clone() *State {
	c := *s
	c.left = slices.Clone(s.left)
	c.vanished = slices.Clone(s.vanished)
	c.disks = s.disks.Clone()
	c.configs = slices.Clone(s.configs)
	c.events = slices.Clip(s.events) // elements do not change
	c.doubt.Absent = slices.Clone(s.doubt.Absent)
	c.doubt.Settled = slices.Clone(s.doubt.Settled)
	c.doubt.FormerServers = slices.Clone(s.doubt.FormerServers)
	c.doubt.Originals = slices.Clone(s.doubt.Originals)
	c.doubt.Ahead = slices.Clone(s.doubt.Ahead)
	c.doubt.Gaps = slices.Clone(s.doubt.Gaps)
	c.runs = s.runs.clone()
	c.members = s.members.Clone()
	entries := s.retained.Clone()
	c.retained = &entries
	c.locks = s.locks.Clone(c.retained)
	c.journals = s.journals.Clone(c.retained)
	c.views = s.views.Clone()
	c.numbers = slices.Clone(s.numbers)
	for i := range c.numbers {
		c.numbers[i].kept = slices.Clone(c.numbers[i].kept)
	}
	return &c
}

// Index returns the index of the last command applied.
func (s *State) Index() uint64 { return s.index }

// Term returns the term of the master that began last, 0 if none ever did.
func (s *State) Term() uint64 { return s.term }

// Master returns the name of the server that began the term.
func (s *State) Master() string { return s.master }

// Limits returns the limits in force.
func (s *State) Limits() Limits { return s.limits }

// ServersLeft returns the servers that logged out cleanly and have not been
// master since, for reading only.
func (s *State) ServersLeft() []string { return s.left }

// Members returns the nodes and sessions, for reading only.
func (s *State) Members() *member.Registry { return &s.members }

// Locks returns the lock table, for reading only.
func (s *State) Locks() *lock.Table { return s.locks }

// Digest returns the running digest: a number that two replicas share at an
// index only if they applied the same commands with the same answers.
func (s *State) Digest() uint64 { return s.digest }

// Applied returns the highest request number of a session that was applied.
func (s *State) Applied(session uint64) uint64 {
	if n := s.findNumbers(session); n != nil {
		return n.applied
	}
	return 0
}

// Seen returns the log index of the last command in which a session took part, 0
// for none.
func (s *State) Seen(session uint64) uint64 {
	if n := s.findNumbers(session); n != nil {
		return n.seen
	}
	return 0
}

// Check returns what is inconsistent in the state, nil if nothing is.
func (s *State) Check() error {
	if err := s.retained.Check(); err != nil {
		return err
	}
	if err := s.locks.Check(); err != nil {
		return err
	}
	return s.checkAround()
}

// checkAround is Check without a walk over the locks.
func (s *State) checkAround() error {
	if err := s.members.Check(); err != nil {
		return err
	}
	if err := s.checkNumbers(); err != nil {
		return err
	}
	if err := s.checkVanished(); err != nil {
		return err
	}
	if err := s.checkDoubt(); err != nil {
		return err
	}
	if err := s.checkDisks(); err != nil {
		return err
	}
	if err := s.checkConfigurations(); err != nil {
		return err
	}

	for _, x := range s.members.Sessions() {
		if _, _, open := s.locks.Held(lock.Session(x.Number)); !open {
			return fmt.Errorf("the lock table does not know session %d", x.Number)
		}
	}
	if err := s.checkMounts(); err != nil {
		return err
	}
	if err := s.checkViews(); err != nil {
		return err
	}
	return s.checkRetained()
}

// Result is everything that one command brought about.
type Result struct {
	// Reason is why the command was refused, None if it was not. Requests of a
	// Batch are refused one by one, in Replies.
	Reason reason.Reason
	// Login is the session that a Login started.
	Login member.Session
	// Replies answer the requests of a Batch, in order.
	Replies []Reply
	// Events are for the sessions whose locks they name, in order.
	Events []lock.Event
	// Waits are those that have ended.
	Waits []lock.WaitEnd
	// Journals are for the sessions that mount, in order.
	Journals []journal.Event
	// Views are for the members of lockspaces with views, in order.
	Views []view.Event
	// Notes are steps of mounts and journals, for logs.
	Notes []Note
	// Node is the one whose member state changed, "" if none did.
	Node string
	// Ended are the sessions that are over. After a revocable expiry only their streams are.
	Ended []uint64
	// Watched is true while requests wait that have an owner or a timeout, and from level 6 on any
	// for byte ranges. It is no part of the answer.
	Watched bool
	// Releasing is true while there are locks to be released that were too many for one command. ContinueRelease
	// releases the next ones. It is no part of the answer.
	Releasing bool
	// Marks say how the replies of a Batch and the three kinds of events interleave. They are no part of the answer.
	Marks []Mark
}

// Reply answers one request of one session.
type Reply struct {
	Session uint64
	Seq     uint64
	lock.Reply
}

// Fields lists the reply.
func (r *Reply) Fields(c *record.Coder) {
	record.Uint(c, 1, &r.Session)
	record.Uint(c, 2, &r.Seq)
	record.Nested(c, 3, &r.Reply)
}
