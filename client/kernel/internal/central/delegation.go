package central

import (
	"cmp"
	"maps"
	"slices"

	"lock_gulmd/client"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/kernel/internal/rangestate"
	"lock_gulmd/proto/ranges"
)

// This file keeps the delegations of a lockspace. change.go runs their state machines, and local.go grants locks under
// them. client/kernel/DESIGN.md has the protocol.

const (
	// firstDelegation is the lock number of the delegation of the first range. The kernel never gets so far.
	firstDelegation = 1<<32 - ranges.InodeRanges
	// firstReturning is where delegations are noted while they are being returned. A daemon without delegations releases all that is
	// noted and not told, which must not happen while locks are noted whose reports may be lost.
	firstReturning = ranges.InodeRanges
	// maxDelegations bounds the idle delegations of a lockspace, and the ranges that are paused.
	maxDelegations = 4096
)

// delegation is that of one range, from its request until its unlock is answered.
type delegation struct {
	number uint32 // of the range
	lock   *client.Lock
	// state is changed only by Space.enter.
	state rangestate.State
	// noted is what the file has. It differs from the note of state only after a failed write.
	noted rangestate.Note
	// requested is the mode of this process's first request, None for an inherited delegation.
	requested rangestate.Mode
	// excluded is nil until this process has got a grant.
	excluded *ranges.InodeSet

	// locks are the local ones by name, and values their value blocks, as far as they were written.
	locks  map[string]*kernelLock
	values map[*kernelLock][]byte
	// parked wait for the action Unpark.
	parked []*kernelLock
	// used is delegating.grants at its newest grant. grants counts its own.
	used, grants int

	admission
	// prefetched: it was requested before any lock needed it.
	prefetched bool
	// yield is set from the phase Yielding until the end of that wait.
	yield *yield
	// takeBack makes excluded inodes local again.
	takeBack takeBacks
}

// delegating is what a Space knows of delegations. The Space's mu guards it.
type delegating struct {
	delegations  map[uint32]*delegation // by range
	byDelegation map[*client.Lock]*delegation
	pauses       pauses
	prefetcher   prefetcher
	trimmer      trimmer
	// unlocking has the locks that have given their numbers up before the servers have unlocked them.
	unlocking map[uint32]*kernelLock
	// room is how many local locks the servers allow. It means nothing until a grant has set knowsRoom.
	room      int
	knowsRoom bool
	grants    int
	// allowance is how many locks may be reported without asking for room. reporting counts the reports without an answer.
	allowance, reporting int
	// offered has asked for an offer last. Only one is under way, since its reply is large.
	offered *delegation
}

func newDelegating() delegating {
	return delegating{
		delegations: map[uint32]*delegation{}, byDelegation: map[*client.Lock]*delegation{}, pauses: pauses{},
		unlocking: map[uint32]*kernelLock{},
	}
}

// neededFor returns the mode of a delegation that allows a lock mode.
func neededFor(mode client.Mode) rangestate.Mode {
	if conflict(mode, client.PR) {
		return rangestate.Exclusive
	}
	return rangestate.Shared
}

// These say how the mode of a delegation is requested and noted.
var (
	lockModes = [...]client.Mode{rangestate.None: client.NL, rangestate.Shared: client.PR, rangestate.Exclusive: client.EX}
	presences = [...]presence{rangestate.None: gone, rangestate.Shared: there, rangestate.Exclusive: writes}
)

// mode returns the strongest mode that a local lock may have.
func (d *delegation) mode() client.Mode { return lockModes[d.state.Mode()] }

// newDelegation returns one that is Absent.
func newDelegation(number uint32) *delegation {
	return &delegation{number: number, locks: map[string]*kernelLock{}}
}

// delegationAt returns the delegation of a range, nil if there is none.
func (g *delegating) delegationAt(number uint32) *delegation { return g.delegations[number] }

// hasDeferred reports whether releases would have to be sent before a request for the delegation of a range.
func (s *Space) hasDeferred(number uint32) bool { return s.backlog.hasRange(number) }

// askForDelegation requests the delegation for a new lock. It returns nil if the lock is to go to the servers.
func (s *Space) askForDelegation(number uint32, mode client.Mode) *delegation {
	if s.pauses.skip(number) {
		return nil
	}
	if s.flags&noDirectory != 0 { // the kernel tells its locks in every recovery
		return nil
	}
	d := newDelegation(number)
	s.step(d, rangestate.Request)
	s.requestDelegation(d, max(neededFor(mode), s.pauses[number].leastMode))
	return s.delegations[number]
}

// requestDelegation sends the first request and adds the delegation, unless it is not noted or the session has ended.
func (s *Space) requestDelegation(d *delegation, mode rangestate.Mode) {
	if d.state.Phase() != rangestate.Requested {
		return
	}
	s.backlog.sendRange(d.number)
	l, err := s.locks.StartLock(s.master.ctx, ranges.InodeDelegation(d.number), lockModes[mode],
		client.Flag(locks.DelegateInodes), client.Internal().Number(s.ofServers(firstDelegation+d.number)))
	if err != nil {
		return
	}
	s.trimIdle(s.room)
	d.lock, d.requested, d.used = l, mode, s.grants
	s.delegations[d.number], s.byDelegation[l] = d, d
}

// tryFlags returns the flag that keeps a try from failing for a delegation alone.
func (x *task) tryFlags() client.Flag {
	if x.flags&flagNoQueue != 0 {
		return client.Flag(locks.AwaitReports)
	}
	return 0
}

// inheritDelegations takes those of an earlier process out of s.former.
func (s *Space) inheritDelegations() {
	for number, noted := range s.former {
		first := number - number%ranges.InodeRanges
		if first != firstDelegation && first != firstReturning {
			continue
		}
		delete(s.former, number)
		d := s.delegations[number-first]
		if d == nil {
			d = newDelegation(number - first)
			s.delegations[d.number] = d
		}
		mode := rangestate.Shared
		if noted == writes {
			mode = rangestate.Exclusive
		}
		if first == firstReturning {
			d.noted.Returning = mode
		} else {
			d.noted.Held = mode
		}
		s.enter(d, rangestate.FromNote(d.noted), 0)
	}
}

// store writes a note for the next process. A kill between its two bytes leaves a noted return.
func (d *delegation) store(file present, note rangestate.Note) error {
	write := func(first uint32, noted *rangestate.Mode, now rangestate.Mode) error {
		if *noted == now {
			return nil
		}
		err := file.set(first+d.number, presences[now])
		if err == nil {
			*noted = now
		}
		return err
	}
	if note.Returning != rangestate.None {
		if err := write(firstReturning, &d.noted.Returning, note.Returning); err != nil {
			return err
		}
	}
	if err := write(firstDelegation, &d.noted.Held, note.Held); err != nil {
		return err
	}
	return write(firstReturning, &d.noted.Returning, note.Returning)
}

// recallDelegations gets the inherited ones from the servers, with their terms and any recall.
func (s *Space) recallDelegations() {
	for _, d := range s.sortedDelegations() {
		d.lock = s.locks.Recall(s.ofServers(firstDelegation+d.number), ranges.InodeDelegation(d.number),
			d.mode(), d.mode(), client.Flag(locks.DelegateInodes))
		s.byDelegation[d.lock] = d
	}
}

func (g *delegating) sortedDelegations() []*delegation {
	byRange := func(a, b *delegation) int { return cmp.Compare(a.number, b.number) }
	return slices.SortedFunc(maps.Values(g.delegations), byRange)
}

// compareUse puts the delegation first that was not used for the longer time.
func compareUse(a, b *delegation) int {
	return cmp.Or(cmp.Compare(a.used, b.used), cmp.Compare(a.number, b.number))
}

func compareNumbers(a, b *kernelLock) int { return cmp.Compare(a.number, b.number) }

func (d *delegation) sortedLocks() []*kernelLock {
	return slices.SortedFunc(maps.Values(d.locks), compareNumbers)
}
