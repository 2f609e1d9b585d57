package ranges

import "slices"

// Max is the last offset of a file. A range that ends there has no end.
const Max = 1<<63 - 1

// Mode is what an owner holds of a byte.
type Mode uint8

// The modes, the stronger the greater.
const (
	Nothing Mode = iota
	Read
	Write
)

// Span is a range of bytes, with the first and the last offset.
type Span struct {
	Start, End uint64
	Mode       Mode
}

// NewSpan returns a span.
func NewSpan(start, end uint64, mode Mode) Span { return Span{start, end, mode} }

// Everything is the whole file, of which nothing is held.
var Everything = Span{End: Max}

// Conflicts reports whether two owners cannot hold both.
func (s Span) Conflicts(o Span) bool {
	return s.Start <= o.End && o.Start <= s.End && s.Mode != Nothing && o.Mode != Nothing && (s.Mode == Write || o.Mode == Write)
}

// List is what an owner holds in a file: sorted, without overlaps, neighbours of one mode joined.
type List []Span

// Parts returns the whole range in parts of one mode each, with those of which nothing is held.
func (l List) Parts(in Span) (parts List) {
	next := in.Start // what comes before is in parts
	for _, held := range l {
		if held.End < in.Start || held.Start > in.End {
			continue
		}
		if held.Start > next {
			parts = append(parts, Span{next, held.Start - 1, Nothing})
		}
		end := min(held.End, in.End)
		parts = append(parts, Span{max(held.Start, in.Start), end, held.Mode})
		if end == in.End {
			return parts
		}
		next = end + 1
	}
	return append(parts, Span{next, in.End, Nothing})
}

// Set returns what is held after the mode of a range has changed.
func (l List) Set(to Span) (after List) {
	add := func(n Span) {
		last := len(after) - 1
		switch {
		case n.Mode == Nothing:
		case last >= 0 && after[last].Mode == n.Mode && after[last].End+1 == n.Start:
			after[last].End = n.End
		default:
			after = append(after, n)
		}
	}
	if to.Start > 0 {
		for _, p := range l.Parts(Span{End: to.Start - 1}) {
			add(p)
		}
	}
	add(to)
	if to.End < Max {
		for _, p := range l.Parts(Span{Start: to.End + 1, End: Max}) {
			add(p)
		}
	}
	return after
}

// Missing returns the parts of a range that have to be requested to hold it as wanted. What is held in a stronger
// mode is not in them, since a request would weaken it.
func (l List) Missing(want Span) (parts List) {
	less, next := false, want // the present part
	for _, p := range l.Parts(want) {
		less = less || p.Mode < want.Mode
		next.End = p.End
		if p.Mode <= want.Mode && p.End < want.End {
			continue
		}
		if p.Mode > want.Mode {
			next.End = p.Start - 1
		}
		if less {
			parts = append(parts, next)
		}
		less, next.Start = false, p.End+1
	}
	return parts
}

// Weakens reports whether something in a range is held in a stronger mode than wanted.
func (l List) Weakens(want Span) bool {
	return slices.ContainsFunc(l.Parts(want), func(p Span) bool { return p.Mode > want.Mode })
}

// Delegation returns the name of the resource with which a file is delegated: the session that holds a lock on it in EX
// serves the byte ranges of the file by itself. The lock servers refuse the requests of others for them.
func Delegation(file string) string { return delegation + file }

const delegation = "delegation of "
