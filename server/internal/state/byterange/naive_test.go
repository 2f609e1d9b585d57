package byterange

import (
	"cmp"
	"slices"

	"lock_gulmd/server/internal/state/reason"
)

// naive follows the rules of the package documentation on plain lists, and looks at everything
// each time.
type naive struct {
	ranges []naiveRange
	waits  []naiveWait // in order of arrival
}

type naiveRange struct {
	file string
	RangeState
}

type naiveWait struct {
	file string
	WaitState
}

func fileKey(f File) string {
	if f.Flock {
		return string(f.Name) + " flock"
	}
	return string(f.Name)
}

// blockers returns the held ranges that block a request, and the request for whose turn it
// waits, nil if there is none.
func (n *naive) blockers(w *naiveWait) (held []naiveRange, first *naiveWait) {
	for _, r := range n.ranges {
		if r.file == w.file && r.Owner != w.Owner && r.conflicts(w.Span) {
			held = append(held, r)
		}
	}
	i := slices.IndexFunc(n.waits, func(o naiveWait) bool { return o.file == w.file })
	if w.Turn && i >= 0 && n.waits[i].Owner != w.Owner && n.waits[i].conflicts(w.Span) {
		first = &n.waits[i]
	}
	return held, first
}

func (n *naive) holds(o Owner) bool {
	return slices.ContainsFunc(n.ranges, func(r naiveRange) bool { return r.Owner == o })
}

// replace puts ranges in the place of what an owner holds between two offsets.
func (n *naive) replace(file string, o Owner, start, end uint64, with ...naiveRange) {
	rest := with
	for _, r := range n.ranges {
		if r.file != file || r.Owner != o || r.End < start || r.Start > end {
			rest = append(rest, r)
			continue
		}
		left, right := r, r
		if left.End = start - 1; r.Start < start {
			rest = append(rest, left)
		}
		if right.Start = end + 1; r.End > end {
			rest = append(rest, right)
		}
	}
	n.ranges = rest
}

// hold gives an owner a range, which becomes one with those of its kind that it touches.
func (n *naive) hold(file string, s RangeState) {
	n.replace(file, s.Owner, s.Start, s.End)
	for i := 0; i < len(n.ranges); i++ {
		r := n.ranges[i]
		if r.file == file && r.Owner == s.Owner && r.Kind == s.Kind && (r.End+1 == s.Start || s.End+1 == r.Start) {
			s = union(r.RangeState, s)
			n.ranges = slices.Delete(n.ranges, i, i+1)
			i = -1
		}
	}
	n.ranges = append(n.ranges, naiveRange{file, s})
	n.endTurns(s.Owner)
}

// union returns a range as large as both, and as new as the newer one.
func union(a, b RangeState) RangeState {
	if a.Token < b.Token {
		a, b = b, a
	}
	a.Start, a.End = min(a.Start, b.Start), max(a.End, b.End)
	return a
}

func (n *naive) endTurns(o Owner) {
	for i := range n.waits {
		if n.waits[i].Owner == o {
			n.waits[i].Turn = false
		}
	}
}

// grantAll grants the first request that can be granted until there is none.
func (n *naive) grantAll(at *Step) {
	for i := 0; i < len(n.waits); i++ {
		w := n.waits[i]
		if held, first := n.blockers(&w); len(held) > 0 || first != nil {
			continue
		}
		n.waits = slices.Delete(n.waits, i, i+1)
		at.Token++
		n.hold(w.file, RangeState{w.Owner, w.Span, at.Token, at.Stamp})
		at.Grants = append(at.Grants, Grant{w.Owner, w.ID, w.Kind, at.Token, w.Stamp})
		i = -1
	}
}

func (n *naive) used() int { return len(n.ranges) + len(n.waits) }

// try runs a change, and undoes it if that takes more room than there is.
func (n *naive) try(at *Step, change func()) reason.Reason {
	before := naive{slices.Clone(n.ranges), slices.Clone(n.waits)}
	change()
	if growth := n.used() - before.used(); at.Room >= 0 && growth > max(at.Room, 0) {
		*n = before
		return reason.MaxLocks
	}
	return reason.None
}

func (n *naive) Lock(at *Step, req Request) Reply {
	file := fileKey(req.File)
	if req.File.Flock {
		req.Start, req.End = 0, Max
	}
	if !req.valid() || req.Wait && (req.ID == 0 || n.find(req.Owner.Session, req.ID) >= 0) {
		return refuse(reason.Invalid)
	}
	if req.File.Flock && slices.ContainsFunc(n.ranges, func(r naiveRange) bool {
		return r.file == file && r.Owner == req.Owner && r.Kind != req.Kind
	}) {
		n.Unlock(at, req.Owner, req.File, 0, Max)
		if at.Room >= 0 {
			at.Room++
		}
	}

	w := naiveWait{file, WaitState{
		Owner: req.Owner, ID: req.ID, Span: req.Span, Order: at.Token + 1, Since: at.Index, Stamp: at.Stamp, Timeout: req.Timeout,
		NoVictim: req.NoVictim, Turn: req.Fair && req.Wait && !n.holds(req.Owner),
	}}
	held, first := n.blockers(&w)
	if len(held) == 0 && first == nil {
		if why := n.try(at, func() { n.hold(file, RangeState{req.Owner, req.Span, at.Token + 1, at.Stamp}) }); why != reason.None {
			return refuse(why)
		}
		at.Token++
		reply := Reply{Outcome: Granted, Token: at.Token}
		n.grantAll(at)
		return reply
	}

	switch {
	case !req.Wait:
		return refuse(reason.TryFailed)
	case at.Room == 0:
		return refuse(reason.MaxLocks)
	case n.leadsTo(&w, req.Owner, map[Owner]bool{}):
		return refuse(reason.Deadlock)
	}
	at.Token++
	n.waits = append(n.waits, w)
	return Reply{Outcome: Queued}
}

// leadsTo reports whether a request waits for an owner, directly or over other owners.
func (n *naive) leadsTo(w *naiveWait, target Owner, seen map[Owner]bool) bool {
	held, _ := n.blockers(w)
	for _, r := range held {
		if r.Owner == target {
			return true
		}
		if seen[r.Owner] {
			continue
		}
		seen[r.Owner] = true
		for i := range n.waits {
			if n.waits[i].Owner == r.Owner && n.leadsTo(&n.waits[i], target, seen) {
				return true
			}
		}
	}
	return false
}

// stuck returns a request that can never be granted because it waits for itself, over held
// ranges and turns: -1 if there is none.
func (n *naive) stuck() int {
	free := make([]bool, len(n.waits)) // will be granted, if all that is held is given up some time
	for changed := true; changed; {
		changed = false
		for i := range n.waits {
			if free[i] || !n.canProceed(&n.waits[i], free) {
				continue
			}
			free[i], changed = true, true
		}
	}
	return slices.Index(free, false)
}

// canProceed reports whether all that a request waits for goes away once the requests that are
// marked as free are granted.
func (n *naive) canProceed(w *naiveWait, free []bool) bool {
	held, first := n.blockers(w)
	for i := range n.waits {
		o := &n.waits[i]
		blocks := slices.ContainsFunc(held, func(r naiveRange) bool { return r.Owner == o.Owner }) || o == first
		if blocks && !free[i] {
			return false
		}
	}
	return true
}

func (n *naive) find(session, id uint64) int {
	return slices.IndexFunc(n.waits, func(w naiveWait) bool { return w.Owner.Session == session && w.ID == id })
}

func (n *naive) Unlock(at *Step, o Owner, f File, start, end uint64) reason.Reason {
	if f.Flock {
		start, end = 0, Max
	}
	if s := (Span{Start: start, End: end}); !o.live() || !f.valid() || !s.valid() {
		return reason.Invalid
	}
	why := n.try(at, func() { n.replace(fileKey(f), o, start, end) })
	if why == reason.None {
		n.grantAll(at)
	}
	return why
}

func (n *naive) Test(o Owner, f File, s Span, page Page) (found []RangeState, more bool) {
	if f.Flock {
		s.Start, s.End = 0, Max
	}
	if !s.valid() {
		return nil, false
	}
	held, _ := n.blockers(&naiveWait{fileKey(f), WaitState{Owner: o, Span: s}})
	slices.SortFunc(held, compareRanges)
	held = slices.DeleteFunc(held, func(r naiveRange) bool {
		return cmp.Or(cmp.Compare(r.Start, page.After.Start), cmp.Compare(r.Token, page.After.Token)) <= 0
	})
	for _, r := range held[min(page.Skip, len(held)):] {
		if page.Limit > 0 && len(found) == page.Limit {
			return found, true
		}
		found = append(found, r.RangeState)
	}
	return found, false
}

func compareRanges(a, b naiveRange) int {
	return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.Token, b.Token))
}

func (n *naive) Cancel(at *Step, session uint64, ids ...uint64) int {
	before := len(n.waits)
	n.waits = slices.DeleteFunc(n.waits, func(w naiveWait) bool { return w.Owner.Session == session && slices.Contains(ids, w.ID) })
	count := before - len(n.waits)
	n.grantAll(at)
	return count
}

// drop removes what some owners have in the files that match.
func (n *naive) drop(at *Step, whose func(Owner) bool, match func(File) bool) int {
	gone := func(o Owner, file string) bool {
		f := File{Name: []byte(file[:1]), Flock: len(file) > 1}
		return whose(o) && (match == nil || match(f))
	}
	before := len(n.ranges)
	n.ranges = slices.DeleteFunc(n.ranges, func(r naiveRange) bool { return gone(r.Owner, r.file) })
	n.waits = slices.DeleteFunc(n.waits, func(w naiveWait) bool { return gone(w.Owner, w.file) })
	count := before - len(n.ranges)
	n.grantAll(at)
	return count
}

func (n *naive) CloseFile(at *Step, o Owner, f File) {
	n.drop(at, func(other Owner) bool { return other == o }, func(other File) bool { return fileKey(other) == fileKey(f) })
}

func (n *naive) CloseOwner(at *Step, o Owner, match func(File) bool) {
	n.drop(at, func(other Owner) bool { return other == o }, match)
}

func (n *naive) Close(at *Step, session uint64, match func(File) bool) {
	n.drop(at, func(o Owner) bool { return o.Entry == 0 && o.Session == session }, match)
}

func (n *naive) Release(at *Step, entries []uint32, match func(File) bool) int {
	return n.drop(at, func(o Owner) bool { return o.Entry != 0 && slices.Contains(entries, o.Entry) }, match)
}

func (n *naive) EndTurns(at *Step, o Owner) {
	n.endTurns(o)
	n.grantAll(at)
}

func (n *naive) Retain(at *Step, session uint64, entry uint32, match func(File) bool) int {
	var moved []naiveRange
	for _, r := range n.ranges {
		f := File{Name: []byte(r.file[:1]), Flock: len(r.file) > 1}
		if r.Owner.Entry == 0 && r.Owner.Session == session && (match == nil || match(f)) {
			moved = append(moved, r)
		}
	}
	for _, r := range moved {
		n.replace(r.file, r.Owner, r.Start, r.End)
		r.Owner.Entry = entry
		// What the entry has there already is read by both: the whole is as new as its newest part.
		for _, o := range n.ranges {
			if o.file == r.file && o.Owner == r.Owner && o.overlaps(r.Span) {
				r.RangeState = union(r.RangeState, o.RangeState)
			}
		}
		n.hold(r.file, r.RangeState)
	}
	n.drop(at, func(o Owner) bool { return o.Entry == 0 && o.Session == session }, match)
	return len(moved)
}

// image returns all files, in the order of their names.
func (n *naive) image() []FileState {
	files := map[string]*FileState{}
	at := func(key string) *FileState {
		if files[key] == nil {
			files[key] = &FileState{File: File{Lockspace: 1, Name: []byte(key[:1]), Flock: len(key) > 1}}
		}
		return files[key]
	}
	ranges := slices.SortedFunc(slices.Values(n.ranges), compareRanges)
	for _, r := range ranges {
		f := at(r.file)
		f.Ranges = append(f.Ranges, r.RangeState)
	}
	for _, w := range n.waits {
		f := at(w.file)
		f.Waits = append(f.Waits, w.WaitState)
	}
	var all []FileState
	for _, f := range files {
		all = append(all, *f)
	}
	sortFiles(all)
	return all
}

func sortFiles(files []FileState) {
	slices.SortFunc(files, func(a, b FileState) int { return cmp.Compare(fileKey(a.File), fileKey(b.File)) })
}
