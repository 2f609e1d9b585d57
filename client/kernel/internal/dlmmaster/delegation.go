package dlmmaster

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/inoderange"
)

// This file gets and returns delegations of inodes; local.go grants locks under them. DESIGN.md has the protocol.

const (
	// firstDelegation is the lock number of the delegation of the first range. The kernel never gets so far.
	firstDelegation = 1<<32 - inoderange.Ranges
	// firstReturning is where delegations are noted while they are being returned. A daemon without delegations releases all that is
	// noted and not told, which must not happen while locks are noted whose reports may be lost.
	firstReturning = inoderange.Ranges
	// maxDelegations bounds the delegations of a lockspace (from level 3 on the idle ones), and the ranges whose contention is remembered.
	maxDelegations = 4096
	// After a conflict firstPause requests in the range go to the servers, and twice as many after each further one.
	firstPause, longestPause = 4, 4096
	// levelPause is how long no delegation is requested from servers that do not know them.
	levelPause = time.Minute
)

// delegation is that of one range, from its request until its unlock is answered.
type delegation struct {
	number uint32 // of the range
	lock   *client.Lock
	// mode is PR or EX, and NL before the first grant. It is noted before any lock relies on it.
	mode client.Mode
	// excluded is nil until this process has got a grant.
	excluded *inoderange.InodeSet
	// busy: a request for lock is under way. unlocking: that is the unlock.
	busy, unlocking bool
	// wanted: it is to be returned. returning: it has no local locks, gets none, and that is noted.
	wanted, returning bool
	// retries: the return could not be noted, and begins again after a pause.
	retries bool
	// unreported counts the reports without an answer, and all requests with an unknown or wrong result. It is unlocked only at 0.
	unreported int

	admission

	// locks are the local ones by name, and values their value blocks, as far as they were written.
	locks  map[string]*kernelLock
	values map[*kernelLock][]byte
	// parked wait until it is not busy.
	parked []*kernelLock
	// used is delegating.grants at its newest grant. grants counts its own.
	used, grants int

	phase phase
	// readers: it is to become shared, or is requested so. ahead: no lock has asked for it. optional: a refusal of the request under way is no conflict.
	readers, ahead, optional bool
	// yield is set from the phase yielding until the end of that wait.
	yield *yield
	// taken are the locks with the task takeBack.
	taken []*kernelLock
	// misses counts the writes at the servers since the last offer. The next one is requested when they reach patience.
	misses, patience int
	// released has the inodes of which the servers have unlocked a lock since the last offer, nil for none. Their exclusion may have ended.
	released *inoderange.InodeSet
	// refreshes counts the offers that were requested for such an inode since the last local grant.
	refreshes int
}

// delegating is what a Space knows of delegations. The Space's mu guards it.
type delegating struct {
	delegations  map[uint32]*delegation // by range
	byDelegation map[*client.Lock]*delegation
	pauses       map[uint32]pause // by range
	// unlocking has the locks that have given their numbers up before the servers have unlocked them.
	unlocking map[uint32]*kernelLock
	// served counts the local locks, and the delegations that are not being returned. room is how many the servers allow at level 2.
	served, room int
	grants       int
	// allowance is how many locks may be reported without asking for room. reporting counts the reports without an answer.
	allowance, reporting int
	// trims: a timer puts the idle delegations beyond keepIdle into surplus, from which they are returned.
	trims    bool
	keepIdle int
	surplus  []*delegation
	// unknownUntil ends levelPause.
	unknownUntil time.Time
	// isKnown: the servers have granted or refused a delegation, so they are at level 2.
	isKnown bool
	// shares: a grant has shown that they are at level 3.
	shares bool
	// offered has asked for an offer last. Only one is under way, since its reply is large.
	offered *delegation
	// groups has at most maxGroups, the most recent one last.
	groups []*group
}

// pause keeps a contended range with the servers for left more requests, of length.
type pause struct {
	left, length int
	// writes: a conversion to EX has failed. The next delegation is exclusive, since a shared one could cover locks that prevent it again.
	writes bool
}

func newDelegating() delegating {
	return delegating{
		delegations: map[uint32]*delegation{}, byDelegation: map[*client.Lock]*delegation{}, pauses: map[uint32]pause{}, unlocking: map[uint32]*kernelLock{},
	}
}

// allows reports whether a local lock may have a mode.
func (d *delegation) allows(mode client.Mode) bool {
	return d.mode != client.NL && cover(d.mode, mode) == d.mode
}

// addDelegation adds one that is not being returned.
func (s *Space) addDelegation(number uint32, mode client.Mode) *delegation {
	d := &delegation{number: number, mode: mode, busy: true, locks: map[string]*kernelLock{}, used: s.grants}
	s.delegations[number] = d
	s.served++
	return d
}

// presenceOf returns how a delegation is noted.
func presenceOf(mode client.Mode) presence {
	if mode == client.EX {
		return writes
	}
	return there
}

// noteDelegation notes a delegation for the next process, from firstDelegation or firstReturning on, and reports whether that has worked.
func (s *Space) noteDelegation(first, number uint32, now presence) bool {
	err := s.present.set(first+number, now)
	if err != nil {
		s.log.Error("delegation of inodes is not noted", "resource", inoderange.Delegation(number), "err", err)
	}
	return err == nil
}

// askForDelegation requests the delegation for a new lock. It returns nil if the lock is to go to the servers.
func (s *Space) askForDelegation(number uint32, mode client.Mode) *delegation {
	if p := s.pauses[number]; p.left > 0 {
		s.pauses[number] = pause{p.left - 1, p.length, p.writes}
		return nil
	} else if p.writes {
		mode = client.EX
	}
	// Without a directory the kernel tells its locks in every recovery.
	if s.flags&noDirectory != 0 || time.Now().Before(s.unknownUntil) || !s.noteDelegation(firstDelegation, number, there) {
		return nil
	}
	d := s.requestDelegation(number, mode)
	if d != nil {
		d.readers = !conflict(mode, client.PR)
	}
	return d
}

// requestDelegation requests one that is noted and allows a mode, or returns nil.
func (s *Space) requestDelegation(number uint32, mode client.Mode) *delegation {
	if mode = cover(mode, client.PR); mode != client.PR {
		mode = client.EX
	}
	s.sendRange(number)
	l, err := s.locks.StartLock(s.master.ctx, inoderange.Delegation(number), mode, client.DelegateInodes, client.WithNumber(s.ofServers(firstDelegation+number)))
	if err != nil { // the session has ended
		return nil
	}
	if s.trimIdle(s.room); !s.shares && len(s.delegations) >= maxDelegations {
		s.returnOldest()
	}
	d := s.addDelegation(number, client.NL)
	d.lock, s.byDelegation[l] = l, d
	return d
}

// tryFlags returns the flag that keeps a try from failing for a delegation alone. Servers that do not know delegations would reject it.
func (s *Space) tryFlags(x *task) client.Flag {
	if s.isKnown && x.flags&flagNoQueue != 0 {
		return client.AwaitReports
	}
	return 0
}

// inheritDelegations takes those of an earlier process out of s.former.
func (s *Space) inheritDelegations() {
	for number, noted := range s.former {
		first := number - number%inoderange.Ranges
		if first != firstDelegation && first != firstReturning {
			continue
		}
		delete(s.former, number)
		d := s.delegations[number-first]
		if d == nil {
			d = s.addDelegation(number-first, client.PR)
		}
		if noted == writes {
			d.mode = client.EX
		}
		if first == firstReturning {
			d.returning = true
			s.served--
		}
	}
}

// recallDelegations gets the inherited ones from the servers, with their terms and any recall.
func (s *Space) recallDelegations() {
	for _, d := range s.sortedDelegations() {
		d.lock = s.locks.Recall(s.ofServers(firstDelegation+d.number), inoderange.Delegation(d.number), d.mode, d.mode, client.DelegateInodes)
		s.byDelegation[d.lock] = d
	}
}

func (s *Space) sortedDelegations() []*delegation {
	return slices.SortedFunc(maps.Values(s.delegations), func(a, b *delegation) int { return cmp.Compare(a.number, b.number) })
}

// endDelegating takes the result of the request for a delegation.
func (s *Space) endDelegating(d *delegation, err error) {
	was, optional := d.phase, d.optional
	d.busy, d.phase, d.optional = false, steady, false
	s.isKnown = s.isKnown || err == nil || errors.Is(err, client.ErrTryFailed) || errors.Is(err, client.ErrLimit)
	isRefusal := slices.ContainsFunc([]error{client.ErrTryFailed, client.ErrLimit, client.ErrInvalid, client.ErrNotHeld}, func(x error) bool { return errors.Is(err, x) })
	switch {
	case err != nil && !isRefusal: // the session has ended; the next process finds out
		d.unreported++
		d.wanted = true
	case d.unlocking:
		s.forgetDelegation(d)
	case was == settling:
		s.endChange(d, err)
	case err != nil && optional:
		if d.mode == client.NL {
			s.forgetDelegation(d)
		}
	case err != nil && d.mode == client.NL:
		if errors.Is(err, client.ErrInvalid) {
			s.unknownUntil = time.Now().Add(levelPause)
		}
		s.pauseRange(d)
		s.forgetDelegation(d)
	case err != nil:
		s.giveBack(d)
		if p, ok := s.pauses[d.number]; ok && s.shares {
			s.pauses[d.number] = pause{p.left, p.length, true}
		}
	case d.returning:
	case !s.takeTerms(d):
		d.wanted = true
	case was == offering:
		s.takeOffer(d, d.lock.InodeTerms().Offer())
	case !optional && len(d.parked) > 0:
		s.askAhead(d)
	}
	s.advance(d)
}

// takeTerms takes a grant, and reports whether locks can be granted under it.
func (s *Space) takeTerms(d *delegation) bool {
	terms, mode := d.lock.InodeTerms(), d.lock.Mode()
	d.admitted = 0
	if terms == nil || mode == client.EX && !s.noteDelegation(firstDelegation, d.number, writes) {
		d.mode, d.unsettled = max(d.mode, client.PR), true
		return false
	}
	d.mode, d.excluded, s.shares = mode, &terms.Excluded, terms.Sharing
	s.takeRoom(terms.Room)
	return true
}

// forgetDelegation is for one that the servers do not have.
func (s *Space) forgetDelegation(d *delegation) {
	if !d.returning {
		s.served--
	}
	d.returning, d.unlocking = true, true
	delete(s.delegations, d.number)
	delete(s.byDelegation, d.lock)
	s.noteDelegation(firstDelegation, d.number, gone)
	s.noteDelegation(firstReturning, d.number, gone)
}

// pauseRange leaves a range to the servers after a conflict, for longer each time unless its delegation was worth it.
func (s *Space) pauseRange(d *delegation) {
	length := min(2*s.pauses[d.number].length, longestPause)
	if d.grants >= 8*length {
		length = firstPause
	}
	if len(s.pauses) >= maxDelegations {
		clear(s.pauses)
	}
	left := length
	if s.shares && d.mode == client.NL && d.readers { // one request makes the holder share
		left /= firstPause
	}
	s.pauses[d.number] = pause{left: left, length: length}
}

// giveBack returns a delegation because of a conflict.
func (s *Space) giveBack(d *delegation) {
	if d.wanted && d.awaitsRoom {
		return
	}
	if !d.wanted && !d.returning {
		s.pauseRange(d)
	}
	d.wanted = true
	s.advance(d)
}

// returnOldest returns the delegation that was not used for the longest time, and reports whether there was one.
func (s *Space) returnOldest() bool {
	var oldest *delegation
	for _, d := range s.delegations {
		if !d.wanted && !d.returning && (oldest == nil || cmp.Or(cmp.Compare(d.used, oldest.used), cmp.Compare(d.number, oldest.number)) < 0) {
			oldest = d
		}
	}
	if oldest != nil {
		oldest.wanted = true
		s.advance(oldest)
	}
	return oldest != nil
}

// advance takes the next steps of a return, and lets the requests go on that need not wait any more. Nothing happens before the kernel
// has told all its locks: more of them may be local. Nor does it while the servers change the terms.
func (s *Space) advance(d *delegation) {
	if s.former != nil || d.phase >= offering {
		return
	}
	if d.wanted && s.admits(d, len(d.locks)) && !s.reportAll(d) && !d.retries {
		d.retries = true
		s.after(repeatPause, func() {
			d.retries = false
			s.advance(d)
		})
	}
	if d.returning && d.unreported == 0 && !d.busy && !d.unlocking {
		s.sendRange(d.number)
		d.unlocking = true
		d.busy = d.lock.StartUnlock() == nil
	}
	if s.share(d); d.returning || !d.busy && !d.isChanging() {
		parked := d.parked
		d.parked = nil
		for _, k := range parked {
			s.unpark(k)
		}
	}
}

// reportAll begins the return of a delegation. It returns false, and all locks stay local, if that cannot be noted.
func (s *Space) reportAll(d *delegation) bool {
	if d.returning {
		return true
	}
	locks := d.sortedLocks()
	if !s.reserveNotes(locks) {
		return false
	}
	if !s.noteDelegation(firstReturning, d.number, presenceOf(d.mode)) {
		return false
	}
	s.noteDelegation(firstDelegation, d.number, gone)
	d.returning, d.phase = true, steady
	s.served--
	s.reportLocks(d, locks)
	d.locks, d.values = nil, nil
	return true
}

func (d *delegation) sortedLocks() []*kernelLock {
	return slices.SortedFunc(maps.Values(d.locks), func(a, b *kernelLock) int { return cmp.Compare(a.number, b.number) })
}

// reserveNotes reports whether local locks can be noted. A full file system refuses only the first write to a page.
func (s *Space) reserveNotes(locks []*kernelLock) bool {
	for _, k := range locks {
		if err := s.present.set(k.number, gone); err != nil {
			s.log.Error("lock of the kernel is not noted", "resource", k.name, "err", err)
			return false
		}
	}
	return true
}

// reportLocks reports local locks, after firstReturning is noted.
func (s *Space) reportLocks(d *delegation, locks []*kernelLock) {
	s.served -= len(locks)
	for _, k := range locks { // with a system call between them, the requests would spread over many log entries
		s.noteReport(k)
	}
	for _, k := range locks {
		s.report(d, k, d.values[k])
		s.byLock[k.lock] = k
		delete(d.locks, k.name)
	}
}

// noteReport notes a lock before its report, unless it is noted already.
func (s *Space) noteReport(k *kernelLock) {
	k.in = nil
	if k.noted == gone {
		s.noteWriter(k)
	}
}

// report makes a local lock one of the servers.
func (s *Space) report(d *delegation, k *kernelLock, value []byte) {
	x := client.InodeLock{Number: s.ofServers(k.number), Name: k.name, Mode: k.held, Value: value, ValueInvalid: k.invalid}
	if d.unreported++; k.noted == gone || !d.returning && d.phase != reporting { // the next process needs the delegation to find this lock
		d.unreported++
	}
	s.reporting++
	round := s.round
	k.lock = s.locks.Report(x, func(err error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		switch {
		case s.isOver() || s.round != round:
		case err != nil:
			s.log.Error("lock of the kernel is not reported, keeping the delegation of its inode", "resource", k.name, "err", err)
		default:
			d.unreported--
			s.reporting--
			s.advance(d)
		}
	})
}
