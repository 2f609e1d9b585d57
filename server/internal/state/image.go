package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/view"
)

// Image is everything in the state except resources and byte ranges, as values: what a
// snapshot begins with. Those are many and are walked with Locks().Walk and
// Locks().Ranges().Walk.
type Image struct {
	Index, Term uint64
	Master      string
	Limits      Limits
	Left        []string
	Breaker     Breaker
	Vanished    []member.NodeID
	Doubt       Doubt
	Clock       int64
	ReturnBy    int64
	Disks       Disks
	// Configurations are the versions that are kept, the oldest first.
	Configurations []Configuration
	Forgotten      member.Forgotten
	Upgrade        Upgrade
	Events         []Event
	Next           Next
	Digest         uint64
	Counters       lock.Counters
	LastSession    uint64
	LastEntry      uint32
	Nodes          []member.Node
	Sessions       []SessionImage
	Spaces         []lock.SpaceState
	Retained       []retained.Entry
	Journals       []journal.Space
	Views          []view.View
	Ended          []lock.EndedState
	// RangeFiles are what FromImage takes; Image leaves them out.
	RangeFiles []byterange.FileState
	// Migrated is member.Registry.Migrated. Never set below level 2.
	Migrated uint64
	// ClusterLease is never set below level 3.
	ClusterLease uint32
	// Booted is never set below level 6.
	Booted ClusterBoot
	// LastRuns is empty below level 7.
	LastRuns []LastRun
}

// UpgradeField is the number of the field Upgrade, which every version must find.
const UpgradeField = 18

// Fields lists what there is once; the rest are records of their own.
func (img *Image) Fields(c *record.Coder) {
	record.Uint(c, 1, &img.Index)
	record.Uint(c, 2, &img.Term)
	record.String(c, 3, &img.Master)
	record.Nested(c, 4, &img.Limits)
	record.Strings(c, 5, &img.Left)
	record.Nested(c, 6, &img.Breaker)
	record.List(c, 7, &img.Vanished)
	record.Uint(c, 8, &img.Digest)
	record.Nested(c, 9, &img.Counters)
	record.Uint(c, 10, &img.LastSession)
	record.Uint(c, 11, &img.LastEntry)
	record.Nested(c, 12, &img.Doubt)
	record.Int(c, 13, &img.Clock)
	record.Int(c, 14, &img.ReturnBy)
	record.Nested(c, 15, &img.Disks)
	record.List(c, 16, &img.Configurations)
	record.Nested(c, 17, &img.Forgotten)
	record.Nested(c, UpgradeField, &img.Upgrade)
	record.List(c, 19, &img.Events)
	c.Since(2)
	record.Uint(c, 20, &img.Migrated)
	c.Since(3)
	record.Uint(c, 25, &img.ClusterLease)
	c.Since(bootLevel)
	record.Nested(c, 30, &img.Booted)
	c.Since(LastRunLevel)
	record.List(c, 40, &img.LastRuns)
	record.Nested(c, 1000, &img.Next)
}

// SessionImage is one session with its request numbers.
type SessionImage struct {
	member.Session
	Applied, Confirmed uint64
	// Seen is the log index of the last command in which it took part.
	Seen uint64
	// Kept are the unconfirmed replies, in order; Seq counts from Confirmed+1.
	Kept []Reply
	// Overdraft is as in lock.Table.Overdraft. Never set below level 6.
	Overdraft uint64
}

// Fields lists the session with its unconfirmed replies.
func (si *SessionImage) Fields(c *record.Coder) {
	record.Nested(c, 1, &si.Session)
	record.Uint(c, 2, &si.Applied)
	record.Uint(c, 3, &si.Confirmed)
	record.Uint(c, 4, &si.Seen)
	record.List(c, 5, &si.Kept)
	c.Since(lock.UserLevel)
	record.Uint(c, 6, &si.Overdraft)
}

// Image returns the state's image for reading only, until the next change.
func (s *State) Image() Image {
	img := Image{ // events are copied: who writes the image visits them in place, and clones share them
		Index: s.index, Term: s.term, Master: s.master, Limits: s.limits, Left: s.left, Breaker: s.breaker, Digest: s.digest,
		Vanished: s.vanished, Doubt: s.doubt, Clock: s.clock, ReturnBy: s.returnBy, Disks: s.disks, Configurations: s.configs, Forgotten: s.members.Forgotten(),
		Upgrade: s.upgrade, Events: slices.Clone(s.Events()), Next: s.next, Migrated: s.members.Migrated(), ClusterLease: s.lease, Booted: s.booted,
		Counters: s.locks.Counters(), LastSession: s.members.LastSession(), LastEntry: s.retained.Last(),
		Nodes: s.members.Nodes(), Retained: s.retained.All(), Journals: s.journals.Spaces(), Views: s.views.All(), Ended: s.locks.Ended(),
		LastRuns: s.LastRuns(),
	}
	for sp := range s.locks.Spaces(0) {
		img.Spaces = append(img.Spaces, *sp)
	}

	for _, session := range s.members.Sessions() {
		n := s.findNumbers(session.Number)
		si := SessionImage{Session: session, Applied: n.applied, Confirmed: n.confirmed, Seen: n.seen}
		si.Overdraft = s.locks.Overdraft(lock.Session(session.Number))
		for _, k := range n.kept {
			si.Kept = append(si.Kept, Reply{session.Number, k.seq, k.Reply})
		}
		img.Sessions = append(img.Sessions, si)
	}
	return img
}

// FromImage rebuilds a state and takes the image's slices over; resources yields all
// resources, each valid until the next. An error says what no log can lead to.
func FromImage(img Image, resources iter.Seq[*lock.ResourceState]) (*State, error) {
	s := &State{
		index: img.Index, term: img.Term, master: img.Master, limits: img.Limits,
		left: slices.Sorted(slices.Values(img.Left)), breaker: img.Breaker, vanished: img.Vanished, digest: img.Digest,
		doubt: img.Doubt, clock: img.Clock, returnBy: img.ReturnBy, disks: img.Disks, configs: img.Configurations,
		upgrade: img.Upgrade, events: img.Events, next: img.Next, lease: img.ClusterLease, booted: img.Booted,
		retained: &retained.Table{},
	}

	sessions := make([]member.Session, 0, len(img.Sessions))
	for _, si := range img.Sessions {
		sessions = append(sessions, si.Session)
		n := numbers{session: si.Number, applied: si.Applied, confirmed: si.Confirmed, seen: si.Seen}
		for _, k := range si.Kept {
			n.kept = append(n.kept, kept{k.Seq, k.Reply})
		}
		s.numbers = append(s.numbers, n)
	}
	slices.SortFunc(s.numbers, func(a, b numbers) int { return cmp.Compare(a.session, b.session) })
	s.members.RestoreForgotten(img.Forgotten)
	s.members.RestoreMigrated(img.Migrated)
	if err := s.members.Restore(img.Nodes, sessions, img.LastSession); err != nil {
		return nil, err
	}

	if err := s.runs.restore(img.LastRuns); err != nil {
		return nil, err
	}
	if err := s.retained.Restore(img.Retained, img.LastEntry); err != nil {
		return nil, err
	}
	s.retained.Frozen = s.doubt.Open()
	for i := range img.Spaces {
		if sp := &img.Spaces[i]; sp.Policy == retained.PolicyManual && len(s.doubt.Unacknowledged) > 0 {
			s.retained.Barred = append(s.retained.Barred, sp.Number)
		}
	}
	s.journals = journal.New(s.retained)
	if err := s.journals.Restore(img.Journals); err != nil {
		return nil, err
	}
	if err := s.views.Restore(img.Views, s.doubt.Open()); err != nil {
		return nil, err
	}
	var err error
	if s.locks, err = img.restoreLocks(s.retained, resources); err != nil {
		return nil, err
	}
	return s, s.checkAround()
}

// restoreLocks rebuilds the lock table.
func (img *Image) restoreLocks(entries *retained.Table, resources iter.Seq[*lock.ResourceState]) (*lock.Table, error) {
	restore := lock.NewRestore(lock.Limits{
		Locks: img.Limits.Locks, Resources: img.Limits.Resources, Lockspaces: img.Limits.Lockspaces,
	}, entries, img.Counters)
	restore.Table().SetLevel(img.Upgrade.Level)
	for _, si := range img.Sessions {
		openLocks(restore.Table(), &si.Session)
	}

	for _, sp := range img.Spaces {
		if err := restore.Space(sp); err != nil {
			return nil, err
		}
	}
	for _, e := range img.Ended {
		if err := restore.Ended(e); err != nil {
			return nil, err
		}
	}
	for i := range img.RangeFiles {
		if err := restore.RangeFile(&img.RangeFiles[i]); err != nil {
			return nil, err
		}
	}
	for _, si := range img.Sessions {
		if err := restore.Overdraft(lock.Session(si.Number), si.Overdraft); err != nil {
			return nil, err
		}
	}

	for r := range resources {
		for i := range r.Locks {
			if l := &r.Locks[i]; l.Changed > img.Index {
				return nil, fmt.Errorf("lock %d of session %d changed at log index %d, the state is of %d", l.ID, l.Session, l.Changed, img.Index)
			}
		}
		if err := restore.Resource(r); err != nil {
			return nil, err
		}
	}
	return restore.Finish()
}
