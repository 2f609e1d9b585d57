package rangelock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/ranges"
)

// A file whose byte ranges only this node uses is delegated to it: the node holds a lock for the file in EX, and serves
// the ranges without a message (file.go). When others want the file, the node tells the servers all ranges, and then
// unlocks it.

// sharedTime is for how long a node leaves a file to the servers that others have wanted.
const sharedTime = time.Second

// restartTime is how long a node that does not answer for a file is awaited, beside a second by the servers: its node
// daemon may be starting again.
const restartTime = 3 * time.Second

// delegations has the files of a lockspace that this node has used lately, if it may keep locks. The session's mutex protects it.
type delegations struct {
	space *Space
	// files has at most so many.
	files map[string]*file
	most  int
	// off: files do not serve ranges first come, first served.
	off bool
	// extra counts the served ranges but the first of each file, for which the servers count its delegation. room is how many the servers
	// have allowed with the last delegation, less those that were given back since.
	extra, room int
	// round is that of the cache.
	round uint32
}

// find returns the file of this name if it is delegated to this node, or a channel that is closed when that is known. With
// ask the caller has to ask for the delegation. One that releases neither asks nor waits: its ctx might end meanwhile, and the
// servers have all ranges of a file that is not delegated.
func (d *delegations) find(name string, releases bool) (f *file, asked <-chan struct{}, ask bool) {
	f = d.files[name]
	switch {
	case f == nil && (releases || d.off || len(d.files) >= d.most || len(ranges.Delegation(name)) > core.MaxName):
		return nil, nil, false
	case f == nil:
		f = &file{space: d.space, name: name, held: map[Owner]ranges.List{}}
		d.files[name] = f
	case f.lock != nil:
		f.round = d.round
		return f, nil, false
	case releases:
		return nil, nil, false
	case f.asked != nil:
		return nil, f.asked, false
	case time.Now().Before(f.next):
		return nil, nil, false
	}
	f.asked = make(chan struct{})
	return f, f.asked, true
}

// ReleaseEarlier is for the node daemon, which takes over the session of the process before, and uses a Cache. That one has
// served files by itself. The new process tells the ranges there with TryRangeLock. Until it has called ReleaseEarlier
// after that, the files stay with the node, and no other one is delegated to it.
//
// Errors: ErrNoLockspace; ctx's, after which the request goes on; what ended the session.
func (sp *Space) ReleaseEarlier(ctx context.Context) error {
	msg := &gulmv1.Request{Op: gulmv1.Op_OP_PURGE, Flags: uint32(locks.Cached), Lock: sp.table.core.Numbers.First}
	_, err := sp.core.Ask(ctx, msg, gulmv1.Outcome_OUTCOME_UNLOCKED, func(*stream.Request) { sp.delegations.most = sp.maxFiles })
	if err != nil {
		return fmt.Errorf("release what an earlier process had in lockspace %q: %w", sp.core.Name(), err)
	}
	return nil
}

// lockForRanges is lockForRequest for a request about the byte ranges of a file. If the file is delegated to this node it
// returns that, and the request must not be sent.
func (sp *Space) lockForRanges(ctx context.Context, msg *gulmv1.Request) (*core.Slot, *file, error) {
	name, flags := string(msg.GetName()), locks.Flag(msg.GetFlags())
	releases := releasesRanges(msg)
	lock := sp.core.LockForRequest
	if releases {
		lock = sp.core.LockForRelease
	}
	for {
		slot, err := lock(ctx)
		if err != nil || name == "" || flags&Flock != 0 {
			return slot, nil, err
		}
		f, asked, ask := sp.delegations.find(name, releases)
		if asked == nil && f != nil && !f.hasRoomFor(msg) {
			f.overflow()
			f, asked, ask = sp.delegations.find(name, releases)
		}
		if asked == nil {
			return slot, f, nil
		}
		slot.Unlock()
		if ask {
			f.request(ctx)
			continue
		}
		select {
		case <-asked:
		case <-ctx.Done():
			return nil, nil, context.Cause(ctx)
		}
	}
}

// LockLocal takes a free range in a file that is delegated to this node (see Cache), and never blocks. If it returns false it has
// changed nothing, and Lock decides. It is for a caller that would otherwise need a goroutine for each call.
func (sp *Space) LockLocal(name string, r Range) bool {
	return sp.table.core.Live.Check() == nil && sp.core.CheckLease() == nil && sp.serveLocally(gulmv1.Op_OP_RANGE_LOCK, name, r, func(f *file) bool {
		if !f.isFree(r) {
			return false
		}
		f.set(r.Owner, spanOf(r))
		f.changed()
		return true
	})
}

// UnlockLocal is to Unlock what LockLocal is to Lock.
func (sp *Space) UnlockLocal(name string, r Range) bool {
	return sp.serveLocally(gulmv1.Op_OP_RANGE_UNLOCK, name, r, func(f *file) bool {
		f.unlock(r)
		return true
	})
}

// serveLocally returns the result of serve, or false if the request is not one that this node may serve at once.
func (sp *Space) serveLocally(op gulmv1.Op, name string, r Range, serve func(*file) bool) bool {
	msg, err := rangeMessage(op, name, r, 0)
	sp.table.core.Mu.Lock()
	defer sp.table.core.Mu.Unlock()
	if err != nil || sp.core.CheckJoined() != nil {
		return false
	}
	f, _, _ := sp.delegations.find(name, true)
	return f != nil && f.hasRoomFor(msg) && serve(f)
}

// request asks for the delegation of a file. No request about its ranges is sent meanwhile.
func (f *file) request(ctx context.Context) {
	sp := f.space
	var l *locks.Lock
	l = sp.locks.NewDelegation(ranges.Delegation(f.name), func() {
		if f.lock == l {
			f.giveBack()
		}
	})
	err := l.Request(ctx, gulmv1.Op_OP_LOCK, lockstate.EX, locks.Terms{Flags: locks.NoQueue | locks.Cached})
	held, room := err == nil, 0
	if held { // the servers may still have ranges there, also of this node
		room, err = sp.askAboutRange(ctx, f.name)
	}

	t := sp.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	close(f.asked)
	f.asked = nil
	switch {
	case t.core.Cause() != nil || held && !l.IsHeld():
	case err == nil && l.Keep():
		f.lock, f.round = l, sp.delegations.round
		sp.delegations.room = room
		return
	case held:
		l.Reject()
	}
	if ctx.Err() == nil {
		f.next = time.Now().Add(sharedTime)
	}
}

// askAboutRange fails if an owner has a range of the file. It returns the new delegations.room.
func (sp *Space) askAboutRange(ctx context.Context, name string) (room int, err error) {
	msg, err := rangeMessage(gulmv1.Op_OP_RANGE_TEST, name, Range{Owner: ofNode, End: ranges.Max, Kind: Write}, 0)
	if err != nil {
		return 0, err
	}
	reply, err := sp.core.Ask(ctx, msg, gulmv1.Outcome_OUTCOME_GRANTED, nil)
	return roomOf(reply.GetNumber()), err
}

// roomOf returns how many ranges this node may serve, by the number in the reply to a test of a delegated file.
func roomOf(number uint32) int {
	return max(int(number)-1, 0)
}

// giveBack leaves a file to the servers. They are told its ranges first, those that are held before those that wait.
func (f *file) giveBack() { f.giveBackThen(func() {}) }

// overflow gives a file back so that the servers check its next range against their limit. They check none while the file is delegated,
// so requests for ranges wait until the unlock is queued.
func (f *file) overflow() {
	returned := make(chan struct{})
	f.asked = returned
	f.giveBackThen(func() {
		f.asked = nil
		close(returned)
	})
}

// giveBackThen is giveBack, and calls done when all ranges are answered.
func (f *file) giveBackThen(done func()) {
	sp, l := f.space, f.lock
	t := sp.table
	f.lock, f.next = nil, time.Now().Add(sharedTime)
	l.BeginReturn()

	left, refused := 1, false
	told := func(reply *gulmv1.Reply, err error) {
		if err = core.CheckOutcome(reply, err, gulmv1.Outcome_OUTCOME_GRANTED); err != nil {
			if refused = true; t.core.Cause() == nil {
				t.core.Log.Error("servers have not taken a byte range: the file stays with this node", "resource", f.name, "err", err)
			}
		}
		if left--; left > 0 {
			return
		}
		if !refused {
			l.FinishReturn()
		}
		done()
	}
	for owner, held := range f.held {
		for _, s := range held {
			msg, _ := rangeMessage(gulmv1.Op_OP_RANGE_LOCK, f.name, rangeOf(owner, s), locks.NoQueue)
			msg.Lockspace = sp.core.Number()
			left++
			entry := sp.beginRange(msg)
			t.core.Pipe.Push(&stream.Request{Msg: msg, Done: func(reply *gulmv1.Reply, err error) {
				sp.book.Applied(entry) // after a rejection the delegation protects the range
				sp.book.Accept(entry)
				sp.endRange(entry)
				told(reply, err)
			}})
		}
	}
	for _, c := range f.waiting {
		c.leaveFile()
		c.send()
	}
	clear(f.held)
	sp.delegations.extra -= extraSpans(f.spans)
	sp.delegations.room -= extraSpans(f.spans) // the servers have that much less
	f.waiting, f.spans = nil, 0
	told(&gulmv1.Reply{Outcome: gulmv1.Outcome_OUTCOME_GRANTED}, nil)
}

// recall gets a file that is delegated to another session, and returns a lock that keeps it with the servers. The error is
// ErrTryFailed if locks.NoQueue is given and that session has failed, or does not answer within restartTime.
func (sp *Space) recall(ctx context.Context, name string, flags locks.Flag) (*locks.Lock, error) {
	sp.shareFile(name)
	l := sp.locks.NewDelegation(ranges.Delegation(name), nil)
	err := l.Request(ctx, gulmv1.Op_OP_LOCK, lockstate.CW, locks.Terms{Flags: flags&locks.NoQueue | locks.NoBlocking})
	if !errors.Is(err, gulmerr.ErrTryFailed) {
		return l, err
	}

	holders, err := sp.delegates(ctx, name)
	if err != nil || slices.ContainsFunc(holders, func(c Conflict) bool { return c.Retained }) {
		return nil, cmp.Or(err, error(gulmerr.ErrTryFailed))
	}
	l = sp.locks.NewDelegation(ranges.Delegation(name), nil)
	err = l.Request(ctx, gulmv1.Op_OP_LOCK, lockstate.CW, locks.Terms{Flags: locks.NoBlocking, Timeout: restartTime, HasTimeout: true})
	if errors.Is(err, gulmerr.ErrTimedOut) {
		err = gulmerr.ErrTryFailed
	}
	return l, err
}

// shareFile notes that others use a file.
func (sp *Space) shareFile(name string) {
	t := sp.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if f := sp.delegations.files[name]; f != nil {
		f.next = time.Now().Add(sharedTime)
	}
}

// isDelegated reports whether the servers have refused a request since the file is delegated to another session.
func isDelegated(err error) bool { return errors.Is(err, gulmerr.ErrInUse) }

// delegates returns the session to which a file is delegated as a conflict with all of its ranges.
func (sp *Space) delegates(ctx context.Context, name string) ([]Conflict, error) {
	msg := &gulmv1.Request{Op: gulmv1.Op_OP_QUERY, Name: []byte(ranges.Delegation(name)), Mode: gulmv1.Mode(lockstate.CW)}
	reply, err := sp.core.Ask(ctx, msg, gulmv1.Outcome_OUTCOME_GRANTED, nil)
	if err != nil && reply.GetReason() != core.ReasonTryFailed {
		return nil, err
	}
	var found []Conflict
	for _, h := range reply.GetHolders() {
		found = append(found, Conflict{
			Range: Range{End: ranges.Max, Kind: Write}, Node: h.GetNode(), Session: h.GetSession(), Retained: h.GetRetained(),
		})
	}
	return found, nil
}

// ServedRanges returns the byte ranges in those files that this node serves by itself, so that the servers do not know
// them, if a name is wanted.
func (sp *Space) ServedRanges(wanted func(name string) bool) (found []*gulmv1.RangeFile) {
	t := sp.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	for name, f := range sp.delegations.files {
		if f.lock == nil || f.spans == 0 || !wanted(name) {
			continue
		}
		file := &gulmv1.RangeFile{Lockspace: sp.core.Name(), Name: []byte(name), Policy: gulmv1.Policy_POLICY_FENCE}
		for owner, held := range f.held {
			for _, s := range held {
				file.Ranges = append(file.Ranges, &gulmv1.RangeLock{
					Node: t.core.Config().Node, Session: t.core.Number(), Owner: uint64(owner), Start: s.Start, End: s.End,
					Mode: rangeOf(owner, s).Kind.mode(), Token: f.lock.Grant(), AgeMs: -1,
				})
			}
		}
		slices.SortFunc(file.Ranges, func(a, b *gulmv1.RangeLock) int {
			return cmp.Or(cmp.Compare(a.GetStart(), b.GetStart()), cmp.Compare(a.GetOwner(), b.GetOwner()))
		})
		found = append(found, file)
	}
	return found
}

// Settle begins a round of the cache. It gives back the files that were not used for long, and forgets those that the
// servers serve. The mutex is held.
func (sp *Space) Settle(round uint32) {
	d := &sp.delegations
	d.round = round
	for name, f := range d.files {
		switch {
		case f.lock != nil && f.isUnused() && d.round-f.round > locks.IdleParts:
			f.giveBack()
		case f.lock == nil && f.asked == nil && !time.Now().Before(f.next):
			delete(d.files, name)
		}
	}
}

// GiveBack gives back all files, or those without ranges. The mutex is held.
func (sp *Space) GiveBack(all bool) {
	for _, f := range sp.delegations.files {
		if f.lock != nil && (all || f.isUnused()) {
			f.giveBack()
		}
	}
}

// askForRanges is ask for a request about the byte ranges of a file, or of all. What is delegated to this node gets the
// request by a call of local.
func (sp *Space) askForRanges(
	ctx context.Context, msg *gulmv1.Request, want gulmv1.Outcome, local func(*file), onSuccess func(*stream.Request),
) (*gulmv1.Reply, error) {
	name := string(msg.GetName())
	slot, f, err := sp.lockForRanges(ctx, msg)
	switch {
	case err != nil:
		return nil, err
	case f != nil:
		local(f)
		slot.Unlock()
		return nil, nil
	case name == "":
		for _, f := range sp.delegations.files {
			if f.lock != nil {
				local(f)
			}
		}
	}
	if releasesRanges(msg) {
		return core.AwaitAnswer(ctx, sp.submitRelease(slot, msg, onSuccess))
	}
	return core.AwaitAnswer(ctx, sp.core.Submit(slot, msg, want, onSuccess))
}
