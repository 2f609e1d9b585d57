// Package rangebook records which byte ranges the lock servers hold for a session, so that a grant whose caller has got an error can be undone.
//
// A grant is surplus until its caller accepts it. Surplus that no open request of the owner overlaps is returned. So an undo never
// follows a request that it could contradict, and later requests follow the undo.
package rangebook

import (
	"maps"
	"slices"

	"lock_gulmd/proto/ranges"
)

// File names a file. Its flock locks are independent of its ranges.
type File struct {
	Name  string
	Flock bool
}

// Request is a request that changes what an owner holds. It is open from Begin to End.
type Request struct {
	Owner uint64
	// File is zero for a release in all files.
	File File
	// Span has the mode Nothing for a release.
	Span ranges.Span
	// Abandoned: its caller has got an error.
	Abandoned bool
	// downgraded: it was granted, and has turned bytes that were owned for writing into bytes for reading.
	downgraded bool
}

// Book has the ranges of one lockspace. The zero value is empty. It is not safe for concurrent use.
type Book struct {
	// owners has those with a range or an open request.
	owners map[uint64]*owner
}

type owner struct {
	// owned is what the callers know of. surplus has the bytes that the servers hold in a stronger mode than that, in their mode.
	owned, surplus files
	open           []*Request
}

// Begin opens a request before it is sent.
func (b *Book) Begin(r *Request) {
	if b.owners == nil {
		b.owners = map[uint64]*owner{}
	}
	o := b.owners[r.Owner]
	if o == nil {
		o = &owner{}
		b.owners[r.Owner] = o
	}
	o.open = append(o.open, r)
}

// Applied records that the servers have carried out an open request. The calls are in log order.
func (b *Book) Applied(r *Request) {
	o := b.owners[r.Owner]
	if r.File == (File{}) {
		o.owned, o.surplus = nil, nil
		return
	}
	for _, p := range o.owned.parts(r.File, r.Span) {
		if p.Mode < r.Span.Mode {
			o.surplus.set(r.File, p, r.Span.Mode)
			continue
		}
		r.downgraded = r.downgraded || p.Mode > r.Span.Mode
		o.surplus.set(r.File, p, ranges.Nothing)
	}
	o.owned.limit(r.File, r.Span)
}

// DropOtherKind records that the servers have got an open request for a flock lock, which first releases one of the other kind.
func (b *Book) DropOtherKind(r *Request) {
	o := b.owners[r.Owner]
	for _, f := range []files{o.owned, o.surplus} {
		if held := f[r.File]; len(held) > 0 && held[0].Mode != r.Span.Mode {
			delete(f, r.File)
		}
	}
}

// Accept gives the caller of an open request what is left of its grant.
func (b *Book) Accept(r *Request) {
	o := b.owners[r.Owner]
	for _, p := range o.surplus.parts(r.File, r.Span) {
		if p.Mode == ranges.Nothing {
			continue
		}
		o.owned.set(r.File, p, min(p.Mode, r.Span.Mode))
		if p.Mode <= r.Span.Mode {
			o.surplus.set(r.File, p, ranges.Nothing)
		}
	}
}

// Downgrades reports whether the grant of an open request ends, or has ended, a right to write on which a caller may rely.
func (b *Book) Downgrades(r *Request) bool {
	if r.File.Flock || r.Span.Mode != ranges.Read {
		return false
	}
	o := b.owners[r.Owner]
	writes := func(other *Request) bool {
		return !other.Abandoned && other.File == r.File && other.Span.Conflicts(r.Span)
	}
	return r.downgraded || o.owned[r.File].Weakens(r.Span) || slices.ContainsFunc(o.open, writes)
}

// End closes a request. It returns the requests that undo surplus, which are open, and must be sent before any other.
func (b *Book) End(r *Request) (undo []*Request) {
	o := b.owners[r.Owner]
	o.open = slices.DeleteFunc(o.open, func(other *Request) bool { return other == r })
	for file := range o.surplus {
		for _, s := range o.unwanted(file, r) {
			for _, p := range o.owned.parts(file, s) {
				undo = append(undo, &Request{Owner: r.Owner, File: file, Span: p})
			}
		}
	}
	o.open = append(o.open, undo...)
	if o.isEmpty() {
		delete(b.owners, r.Owner)
	}
	return undo
}

// HasRanges reports whether the servers have granted a range that is not released.
func (b *Book) HasRanges() bool {
	for _, o := range b.owners {
		if len(o.owned)+len(o.surplus) > 0 {
			return true
		}
	}
	return false
}

// IsUndoing reports whether the servers hold, or may still grant, something that no caller has.
func (b *Book) IsUndoing() bool {
	for _, o := range b.owners {
		if len(o.surplus) > 0 || slices.ContainsFunc(o.open, func(r *Request) bool { return r.Abandoned }) {
			return true
		}
	}
	return false
}

// Forget drops the ranges in the matching files, which the session has withdrawn.
func (b *Book) Forget(matches func(name string) bool) {
	gone := func(f File, _ ranges.List) bool { return matches(f.Name) }
	maps.DeleteFunc(b.owners, func(_ uint64, o *owner) bool {
		maps.DeleteFunc(o.owned, gone)
		maps.DeleteFunc(o.surplus, gone)
		return o.isEmpty()
	})
}

// unwanted returns the surplus in a file that no open request overlaps. There was none before a request ended, so only the
// bytes of that one are examined.
func (o *owner) unwanted(file File, ended *Request) ranges.List {
	left := o.surplus[file]
	if ended.File == file {
		from, to := around(left, ended.Span)
		left = left[from:to]
	} else if ended.File != (File{}) {
		return nil
	}
	for _, r := range o.open {
		if from, to := around(left, r.Span); from == to {
			continue
		}
		if r.File == file || r.File == (File{}) {
			left = left.Set(ranges.NewSpan(r.Span.Start, r.Span.End, ranges.Nothing))
		}
	}
	return left
}

func (o *owner) isEmpty() bool { return len(o.owned)+len(o.surplus)+len(o.open) == 0 }
