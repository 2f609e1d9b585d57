package byterange

import (
	"strings"
	"testing"
)

// crowded returns a table with two files. In "a" two owners read beside each other, one of them
// also holds a write range, and three requests wait, the last one for its turn.
func crowded(t *testing.T) (*Table, Step) {
	t.Helper()
	table, at := &Table{}, Step{Index: 1, Room: -1}
	a, b := File{Lockspace: 1, Name: []byte("a")}, File{Lockspace: 1, Name: []byte("b")}
	for _, req := range []Request{
		{Owner: Owner{Session: 1, Number: 1}, File: a, Span: Span{0, 9, Read}},
		{Owner: Owner{Session: 2, Number: 1}, File: a, Span: Span{0, 9, Read}},
		{Owner: Owner{Session: 2, Number: 1}, File: a, Span: Span{20, 29, Write}},
		{Owner: Owner{Session: 3, Number: 1}, File: a, Span: Span{0, 9, Write}, Wait: true, ID: 1},
		{Owner: Owner{Session: 3, Number: 1}, File: a, Span: Span{25, 29, Read}, Wait: true, ID: 2, Timeout: 5},
		{Owner: Owner{Session: 4, Number: 1}, File: a, Span: Span{5, 12, Read}, Wait: true, ID: 3, Fair: true},
		{Owner: Owner{Session: 1, Number: 2}, File: b, Span: Span{0, 9, Read}},
	} {
		if r := table.Lock(&at, req); r.Outcome == Refused {
			t.Fatalf("%+v: %+v", req, r)
		}
		at.Index++
	}
	if err := table.Check(at.Token); err != nil {
		t.Fatal(err)
	}
	return table, at
}

// TestCheck_notices damages one thing at a time.
func TestCheck_notices(t *testing.T) {
	a := File{Lockspace: 1, Name: []byte("a")}
	held := func(t *Table, session, start uint64) *heldRange {
		share := t.findShare(t.findOwner(Owner{Session: session, Number: 1}), t.findFile(a))
		for slot := uint32(1); slot < t.ranges.End(); slot++ {
			if r := t.ranges.Get(slot); r.share == share && r.start == start {
				return t.ranges.Mut(slot)
			}
		}
		return nil
	}
	file := func(t *Table) *lockedFile { return t.files.Mut(t.findFile(a)) }
	wait := func(t *Table, id uint64) *waitingRequest {
		for w := range t.Waits() {
			if t.Request(w).ID == id {
				return t.waits.Mut(uint32(w))
			}
		}
		return nil
	}
	first := func(t *Table) *lockOwner { return t.owners.Mut(t.findOwner(Owner{Session: 1, Number: 1})) }

	for name, damage := range map[string]func(*Table){
		"conflicting ranges":             func(t *Table) { held(t, 1, 0).kind = Write },
		"impossible range":               func(t *Table) { held(t, 2, 20).end = Max + 1 },
		"range without a token":          func(t *Table) { held(t, 2, 20).token = 0 },
		"token from the future":          func(t *Table) { held(t, 2, 20).token = 99 },
		"wrong reach":                    func(t *Table) { held(t, 1, 0).reach[Read]++ },
		"wrong height":                   func(t *Table) { held(t, 2, 20).inShare.Height++ },
		"range of another owner":         func(t *Table) { held(t, 1, 0).share = held(t, 2, 0).share },
		"ranges that should be one":      func(t *Table) { held(t, 2, 0).end = 19; held(t, 2, 20).kind = Read },
		"lost requests":                  func(t *Table) { file(t).waits = [classes]uint32{} },
		"lost ranges":                    func(t *Table) { file(t).ranges = 0 },
		"wrong number of shares":         func(t *Table) { file(t).shares++ },
		"request that can be granted":    func(t *Table) { wait(t, 1).Start = 50 },
		"wrong last offset of a subtree": func(t *Table) { wait(t, 2).maxEnd++ },
		"request in a wrong class":       func(t *Table) { wait(t, 3).Turn = false },
		"request from the future":        func(t *Table) { wait(t, 2).Order = 99 },
		"request of another session":     func(t *Table) { wait(t, 1).Owner.Session = 1 },
		"requests out of order":          func(t *Table) { wait(t, 1).Order, wait(t, 2).Order = wait(t, 2).Order, wait(t, 1).Order },
		"request not listed by time":     func(t *Table) { t.timed.Head = 0 },
		"owner counts wrongly":           func(t *Table) { first(t).held++ },
		"owner lost its requests":        func(t *Table) { t.owners.Mut(t.findOwner(Owner{Session: 3, Number: 1})).waits.Head = 0 },
		"owner not found by its index":   func(t *Table) { first(t).Number = 78 },
	} {
		table, at := crowded(t)
		damage(table)
		if table.Check(at.Token) == nil {
			t.Errorf("%s: not noticed", name)
		}
	}
}

// TestRestore_refuses changes one thing at a time in a good snapshot.
func TestRestore_refuses(t *testing.T) {
	for _, c := range []struct {
		want  string // part of the error
		spoil func(a, b *FileState)
	}{
		{"conflicts", func(a, _ *FileState) { a.Ranges[0].Kind = Write }},
		{"overlaps or touches", func(a, _ *FileState) { a.Ranges[2].Kind, a.Ranges[2].Start = Read, 10 }},
		{"overlaps or touches", func(a, _ *FileState) { a.Ranges[2].Kind, a.Ranges[2].Start = Read, 9 }},
		{"impossible range", func(a, _ *FileState) { a.Ranges[2].End = 19 }},
		{"impossible range", func(a, _ *FileState) { a.Ranges[2].End = Max + 1 }},
		{"impossible range", func(a, _ *FileState) { a.Ranges[2].Kind = kinds }},
		{"impossible range", func(a, _ *FileState) { a.Ranges[2].Owner.Session = 0 }},
		{"impossible range", func(a, _ *FileState) { a.Ranges[0].Token = 0 }},
		{"the newest is", func(a, _ *FileState) { a.Ranges[0].Token = 99 }},
		{"1 to 255 bytes", func(_, b *FileState) { b.Name = nil }},
		{"1 to 255 bytes", func(_, b *FileState) { b.Name = make([]byte, 256) }},
		{"listed twice", func(_, b *FileState) { b.Name = []byte("a") }},
		{"no range", func(_, b *FileState) { b.Ranges = nil }},
		{"impossible request", func(a, _ *FileState) { a.Waits[0].ID = 0 }},
		{"impossible request", func(a, _ *FileState) { a.Waits[0].Order = 0 }},
		{"impossible request", func(a, _ *FileState) { a.Waits[0].Owner.Entry = 1 }},
		{"impossible request", func(a, _ *FileState) { a.Waits[0].End = Max + 1 }},
		{"has the ID", func(a, _ *FileState) { a.Waits[1].ID = a.Waits[0].ID }},
		{"waits for nothing", func(a, _ *FileState) { a.Waits[0].Kind = Read }},
		{"waits for nothing", func(a, _ *FileState) { a.Waits[2].Turn = false }},
		{"cannot have come after", func(a, _ *FileState) { a.Waits[2].Order = a.Waits[1].Order }},
		{"cannot have come after", func(a, _ *FileState) { a.Waits[2].Order = 99 }},
		{"cannot have come after", func(a, _ *FileState) { a.Waits[0].Since = 99 }},
		{"waits for its turn", func(_, b *FileState) { b.Ranges[0].Owner = Owner{Session: 4, Number: 1} }},
		{"", func(_, _ *FileState) {}},
	} {
		table, at := crowded(t)
		files := imageOf(table)
		c.spoil(&files[0], &files[1])
		_, err := restore(files, at.Token)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("want %q, got: %v", c.want, err)
		}
	}
}
