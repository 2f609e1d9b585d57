package fcntl

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
)

// holding is what an owner has in a file.
type holding struct {
	claim
	number uint64
	// spans are held as the kernel knows it.
	spans ranges.List
	// doubtful: the lock servers may have something else. settles: they will be told what is held.
	doubtful, settles bool
	// restored: spans are from the record, and the lock servers have not confirmed them yet. Such a holding is doubtful.
	restored bool
	// turns change what is held, one after the other. The first one is under way.
	turns []func(done func())
	// waiting are the requests that wait at the lock servers.
	waiting []*request
}

// ownerNumber is the number of an owner at the lock servers: the process ID in the lower half, which other nodes show,
// and a number that tells owners of one process ID apart. The kernel's own number does not fit.
type ownerNumber struct {
	number   uint64
	holdings int
}

type ownerNumbers struct {
	ofOwner map[uint64]*ownerNumber // by the kernel's number
	used    map[uint64]bool
}

// unused returns a number for a new owner with a process ID. It is never 0.
func (n *ownerNumbers) unused(pid uint32) uint64 {
	number := uint64(pid)
	for number == 0 || n.used[number] {
		number += 1 << 32
	}
	return number
}

// pidOf returns the process ID in the number of an owner, which may be of another node.
func pidOf(owner client.RangeOwner) uint32 { return uint32(owner) }

// add counts a holding of an owner and returns the owner's number, which is a new one if it is given as 0.
func (n *ownerNumbers) add(owner, number uint64, pid uint32) uint64 {
	o := n.ofOwner[owner]
	if o == nil {
		if number == 0 {
			number = n.unused(pid)
		}
		o = &ownerNumber{number: number}
		n.ofOwner[owner], n.used[number] = o, true
	}
	o.holdings++
	return o.number
}

func (n *ownerNumbers) remove(owner uint64) {
	o := n.ofOwner[owner]
	if o.holdings--; o.holdings == 0 {
		delete(n.ofOwner, owner)
		delete(n.used, o.number)
	}
}

// holding returns what an owner has. number is that of the owner, 0 if it is not known.
func (s *Server) holding(c claim, number uint64, pid uint32) *holding {
	h := s.holdings[c]
	if h == nil {
		h = &holding{claim: c, number: s.numbers.add(c.owner, number, pid)}
		s.holdings[c] = h
	}
	return h
}

// inTurn changes what an owner holds when earlier changes have ended.
func (s *Server) inTurn(h *holding, turn func(done func())) {
	h.turns = append(h.turns, turn)
	if len(h.turns) == 1 {
		s.runTurn(h)
	}
}

func (s *Server) runTurn(h *holding) {
	h.turns[0](func() {
		h.turns = h.turns[1:]
		if len(h.turns) > 0 {
			s.runTurn(h)
		} else {
			s.tidy(h)
		}
	})
}

// tidy forgets an owner that has nothing.
func (s *Server) tidy(h *holding) {
	if len(h.spans)+len(h.turns)+len(h.waiting) == 0 && !h.doubtful && s.holdings[h.claim] == h {
		delete(s.holdings, h.claim)
		s.numbers.remove(h.owner)
	}
}

// set changes what is held.
func (s *Server) set(h *holding, to ranges.Span) {
	if parts := h.spans.Parts(to); len(parts) == 1 && parts[0].Mode == to.Mode {
		return
	}
	h.disturb()
	h.spans = h.spans.Set(to)
	s.record(h, changeMode, to)
	if h.doubtful { // the lock servers may be hearing of what was held before
		s.settle(h)
	}
}

// hasAbandoned reports whether the lock servers may still grant a wait that has ended for the kernel.
func (h *holding) hasAbandoned() bool {
	return slices.ContainsFunc(h.waiting, func(w *request) bool { return w.answered })
}

// disturb is for any change of what the owner holds: see waitState.
func (h *holding) disturb() {
	for _, w := range h.waiting {
		w.disturbed = true
	}
}

func (s *Server) record(h *holding, kind changeKind, to ranges.Span) {
	if err := s.held.add(change{h.claim, h.number, kind, to}); err != nil {
		s.cfg.Log.Error("the next node daemon will not know of a change of fcntl locks", "err", err)
	}
}

// repeat applies a change that the process before has recorded.
func (s *Server) repeat(c *change) {
	s.fileSystem(c.fs).earlier = true
	if c.kind == changeUsed {
		return
	}
	h := s.holding(c.claim, c.number, 0)
	switch c.kind {
	case changeMode:
		h.spans = h.spans.Set(c.Span)
	case changeDoubt:
		s.setDoubt(h, true)
	case changeSettled:
		s.setDoubt(h, false)
	}
	s.tidy(h)
}

// doubtEarlier is for a new process: the one before may have served files by itself, and a record is no grant.
func (s *Server) doubtEarlier() {
	for _, h := range s.holdings {
		h.restored = true
		s.setDoubt(h, true)
	}
}

// releaseEarlier lets others have the files that the process before has served, whose locks the lock servers know now.
func (s *Server) releaseEarlier(f *fileSystem) {
	if !f.earlier || f.releasing {
		return
	}
	f.releasing = true
	space := f.space
	s.call(client.Internal().Kernel(space).ReleaseEarlier, func(err error) {
		f.releasing = false
		if err != nil {
			s.lose(f)
		} else if f.space == space {
			f.earlier = false
		}
	})
}

// changes yields the changes that lead to what is held now.
func (s *Server) changes(yield func(change) bool) {
	for _, f := range s.fileSystems {
		if (f.joined || f.earlier) && !yield(f.used()) {
			return
		}
	}
	for _, h := range s.holdings {
		for _, held := range h.spans {
			if !yield(change{h.claim, h.number, changeMode, held}) {
				return
			}
		}
		if h.doubtful && !yield(change{h.claim, h.number, changeDoubt, ranges.Span{}}) {
			return
		}
	}
}

func (s *Server) setDoubt(h *holding, doubtful bool) {
	if h.doubtful == doubtful {
		return
	}
	h.doubtful = doubtful
	f := s.fileSystem(h.fs)
	if doubtful {
		f.doubtful++
	} else {
		f.doubtful--
	}
	f.refused = f.refused && f.doubtful > 0
}

// doubt is for an owner for which the lock servers may have something else than the kernel. They are told as soon as
// possible.
func (s *Server) doubt(h *holding) {
	if !h.doubtful {
		s.setDoubt(h, true)
		s.record(h, changeDoubt, ranges.Span{})
	}
	s.settle(h)
}

// endDoubt is for an owner for which the lock servers have what is held.
func (s *Server) endDoubt(h *holding) {
	if h.doubtful {
		h.restored = false
		s.setDoubt(h, false)
		s.record(h, changeSettled, ranges.Span{})
	}
}

// settle tells the lock servers all that an owner holds.
func (s *Server) settle(h *holding) {
	f := s.fileSystem(h.fs)
	if f.space == nil || h.settles {
		return
	}
	h.settles = true
	s.inTurn(h, func(done func()) {
		h.settles = false
		if f.space == nil { // lost before this turn: findSpace settles again
			done()
			return
		}
		s.tell(f.space, h, ranges.Everything, func(err error) {
			switch {
			case err != nil:
				if !f.refused && errors.Is(err, client.ErrLimit) {
					s.cfg.Log.Warn("fcntl locks fail until the lock servers have room to split a range", "resource", h.name(), "err", err)
				}
				f.refused = f.doubtful > 0
				s.lose(f)
			case !h.settles && !h.hasAbandoned():
				s.endDoubt(h)
			}
			done()
		})
	})
}

// tell tells the lock servers what an owner holds in a range, after some of it was given up.
func (s *Server) tell(space *client.Lockspace, h *holding, in ranges.Span, then func(error)) {
	h.disturb()
	s.tellParts(space, h, h.spans.Parts(in), then)
}

func (s *Server) tellParts(space *client.Lockspace, h *holding, parts ranges.List, then func(error)) {
	if len(parts) == 0 {
		then(nil)
		return
	}
	p, restored := parts[0], h.restored
	var conflicts []client.RangeConflict
	s.call(func(ctx context.Context) error {
		if p.Mode == ranges.Nothing {
			return space.RangeUnlock(ctx, h.name(), h.rangeOf(p))
		}
		_, err := space.TryRangeLock(ctx, h.name(), h.rangeOf(p))
		if restored && errors.Is(err, client.ErrTryFailed) {
			conflicts, _ = space.RangeTest(ctx, h.name(), h.rangeOf(p)) // after an error the owner is settled again
		}
		return err
	}, func(err error) {
		switch {
		case err == nil:
			s.tellParts(space, h, parts[1:], then)
		case h.restored && s.dropRefused(h, p, conflicts, space.Node().Session()):
			s.tellParts(space, h, parts[1:], then)
		case errors.Is(err, client.ErrLimit): // a later part may make room for the next attempt
			s.tellParts(space, h, parts[1:], func(error) { then(err) })
		default:
			then(err)
		}
	})
}

// name returns the name of the file in the lockspace: its inode number.
func (c *claim) name() string { return strconv.FormatUint(c.file, 10) }

func (h *holding) rangeOf(p ranges.Span) client.Range {
	r := client.Range{Owner: client.RangeOwner(h.number), Start: p.Start, End: p.End, Kind: client.RangeRead}
	if p.Mode == ranges.Write {
		r.Kind = client.RangeWrite
	}
	return r
}

// resultOf returns the answer to a request that has ended with an error of the client library.
func resultOf(err error) int32 {
	switch {
	case err == nil:
		return granted
	case errors.Is(err, client.ErrTryFailed):
		return tryAgain
	case errors.Is(err, client.ErrDeadlock):
		return deadlock
	}
	return noLock
}

// without returns the requests without one.
func without(all []*request, r *request) []*request {
	return slices.DeleteFunc(all, func(o *request) bool { return o == r })
}
