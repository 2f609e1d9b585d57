//go:build e2e

package rangebook

import (
	"slices"
	"testing"

	"lock_gulmd/proto/ranges"
)

var fileF, fileG = File{Name: "f"}, File{Name: "g"}

// opened begins a request for the first ten bytes.
func opened(b *Book, file File, mode ranges.Mode) *Request {
	r := &Request{File: file, Span: ranges.NewSpan(0, 9, mode)}
	b.Begin(r)
	return r
}

func granted(b *Book, file File, mode ranges.Mode) *Request {
	r := opened(b, file, mode)
	b.Applied(r)
	return r
}

func own(b *Book, file File, mode ranges.Mode) {
	r := granted(b, file, mode)
	b.Accept(r)
	b.End(r)
}

func wantUndo(t *testing.T, undo []*Request, modes ...ranges.Mode) {
	t.Helper()
	if !slices.EqualFunc(undo, modes, func(r *Request, mode ranges.Mode) bool { return r.File == fileF && r.Span.Mode == mode }) {
		t.Errorf("%d requests undo a grant, want the modes %v", len(undo), modes)
	}
}

func TestDowngrades_OnlyARightToWriteTheSameBytes(t *testing.T) {
	flock := File{Name: "f", Flock: true}
	for name, x := range map[string]struct {
		read func(*Book) *Request
		want bool
	}{
		"before the grant": {func(b *Book) *Request { own(b, fileF, ranges.Write); return opened(b, fileF, ranges.Read) }, true},
		"after the grant":  {func(b *Book) *Request { own(b, fileF, ranges.Write); return granted(b, fileF, ranges.Read) }, true},
		"first bytes only": {func(b *Book) *Request {
			own(b, fileF, ranges.Read)
			w := &Request{File: fileF, Span: ranges.NewSpan(0, 4, ranges.Write)}
			b.Begin(w)
			b.Applied(w)
			b.Accept(w)
			b.End(w)
			return granted(b, fileF, ranges.Read)
		}, true},
		"open write":     {func(b *Book) *Request { opened(b, fileF, ranges.Write); return opened(b, fileF, ranges.Read) }, true},
		"in other file":  {func(b *Book) *Request { opened(b, fileG, ranges.Write); return opened(b, fileF, ranges.Read) }, false},
		"already reader": {func(b *Book) *Request { own(b, fileF, ranges.Read); return granted(b, fileF, ranges.Read) }, false},
		"flock":          {func(b *Book) *Request { own(b, flock, ranges.Write); return opened(b, flock, ranges.Read) }, false},
	} {
		var b Book
		if got := b.Downgrades(x.read(&b)); got != x.want {
			t.Errorf("%s: %v, want %v", name, got, x.want)
		}
	}
}

func TestAccept_GivesTheWeakerOfRequestAndGrant(t *testing.T) {
	var b Book
	read, write := granted(&b, fileF, ranges.Read), granted(&b, fileF, ranges.Write)
	b.Accept(read)
	b.End(read)
	wantUndo(t, b.End(write), ranges.Read)

	b = Book{}
	write, read = granted(&b, fileF, ranges.Write), granted(&b, fileF, ranges.Read)
	b.Accept(write)
	b.End(write)
	b.End(read)
	wantUndo(t, b.End(granted(&b, fileF, ranges.Write)), ranges.Read)
}

func TestIsUndoing_UntilTheUndoIsApplied(t *testing.T) {
	var b Book
	own(&b, fileG, ranges.Write)
	undo := b.End(granted(&b, fileF, ranges.Write))
	if !b.IsUndoing() {
		t.Error("not undoing before the reply")
	}
	b.Applied(undo[0])
	if b.End(undo[0]); b.IsUndoing() {
		t.Error("undoing after the reply")
	}
}

func TestForget_LeavesNothingToUndo(t *testing.T) {
	var b Book
	r := granted(&b, fileF, ranges.Write)
	b.Forget(func(string) bool { return true })
	wantUndo(t, b.End(r))
}

func TestUndo_WaitsOnlyForRequestsThatCoverItsFile(t *testing.T) {
	var b Book
	opened(&b, fileG, ranges.Write)
	wantUndo(t, b.End(granted(&b, fileF, ranges.Write)), ranges.Nothing)

	b = Book{}
	failed, closeAll := granted(&b, fileF, ranges.Write), &Request{Span: ranges.Everything}
	b.Begin(closeAll)
	wantUndo(t, b.End(failed))
	wantUndo(t, b.End(closeAll), ranges.Nothing) // it was rejected
}
