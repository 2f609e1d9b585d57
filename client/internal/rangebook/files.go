package rangebook

import (
	"slices"
	"sort"

	"lock_gulmd/proto/ranges"
)

// files has the ranges of one owner, and no empty list. An owner may have very many, so lists are searched and changed in place.
type files map[File]ranges.List

// around returns the bounds of the ranges that overlap or touch s.
func around(l ranges.List, s ranges.Span) (from, to int) {
	from = sort.Search(len(l), func(i int) bool { return l[i].End+1 >= s.Start })
	to = sort.Search(len(l), func(i int) bool { return l[i].Start > s.End+1 })
	return from, to
}

// parts is ranges.List.Parts.
func (f *files) parts(file File, in ranges.Span) ranges.List {
	l := (*f)[file]
	from, to := around(l, in)
	return l[from:to].Parts(in)
}

// set gives the bytes of s a mode.
func (f *files) set(file File, s ranges.Span, mode ranges.Mode) {
	l := (*f)[file]
	from, to := around(l, s)
	l = slices.Replace(l, from, to, l[from:to].Set(ranges.NewSpan(s.Start, s.End, mode))...)
	switch {
	case len(l) == 0:
		delete(*f, file)
	case *f == nil:
		*f = files{file: l}
	default:
		(*f)[file] = l
	}
}

// limit weakens the bytes of s that have a stronger mode than s.
func (f *files) limit(file File, s ranges.Span) {
	for _, p := range slices.Backward(f.parts(file, s)) { // so that the release of a whole file moves nothing
		if p.Mode > s.Mode {
			f.set(file, p, s.Mode)
		}
	}
}
