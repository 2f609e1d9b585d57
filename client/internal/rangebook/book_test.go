package rangebook

import (
	"math/rand/v2"
	"slices"
	"testing"

	"lock_gulmd/proto/ranges"
)

// world is one owner in one file, with servers that apply its requests in order, and callers that wake up in any order.
type world struct {
	Book
	// held is what the servers have. due is what they would have if abandoned requests had only downgraded.
	held, due     ranges.List
	sent, granted []*Request
	isUndo        map[*Request]bool
}

func (w *world) end(r *Request) {
	for _, undo := range w.End(r) {
		w.isUndo[undo] = true
		w.sent = append(w.sent, undo)
	}
}

func (w *world) answer(rejects bool) {
	r := w.sent[0]
	w.sent = w.sent[1:]
	if rejects {
		w.end(r)
		return
	}
	w.held = w.held.Set(r.Span)
	w.Applied(r)
	w.granted = append(w.granted, r)
	switch {
	case w.isUndo[r]:
	case !r.Abandoned:
		w.due = w.due.Set(r.Span)
	default:
		for _, p := range w.due.Parts(r.Span) {
			w.due = w.due.Set(ranges.NewSpan(p.Start, p.End, min(p.Mode, r.Span.Mode)))
		}
	}
}

func (w *world) wake(i int) {
	r := w.granted[i]
	w.granted = slices.Delete(w.granted, i, i+1)
	if !r.Abandoned && !w.isUndo[r] && r.Span.Mode != ranges.Nothing {
		w.Accept(r)
	}
	w.end(r)
}

// TestBook_Random: the servers always hold what is due, and at rest nothing else. A caller that wakes up late may also get a later grant of the same bytes.
func TestBook_Random(t *testing.T) {
	for seed := range uint64(2000) {
		rnd, w, late := rand.New(rand.NewPCG(seed, 0)), &world{isUndo: map[*Request]bool{}}, seed%2 == 0
		for left := 12; left+len(w.sent)+len(w.granted) > 0; {
			switch step := rnd.IntN(3); {
			case len(w.granted) > 0 && (step == 0 || !late):
				w.wake(rnd.IntN(len(w.granted)))
			case len(w.sent) > 0 && step == 1:
				w.answer(rnd.IntN(5) == 0)
			case left > 0:
				left--
				start := rnd.Uint64N(10)
				r := &Request{File: File{Name: "f"}, Span: ranges.NewSpan(start, start+rnd.Uint64N(6), ranges.Mode(rnd.IntN(3))), Abandoned: rnd.IntN(2) == 0}
				w.Begin(r)
				w.sent = append(w.sent, r)
			}
			if slices.ContainsFunc(w.due, func(s ranges.Span) bool { return len(w.held.Missing(s)) > 0 }) {
				t.Fatalf("seed %d: the servers hold %v, less than %v", seed, w.held, w.due)
			}
		}
		if !late && !slices.Equal(w.held, w.due) {
			t.Fatalf("seed %d: the servers hold %v, want %v", seed, w.held, w.due)
		}
		all := &Request{File: File{Name: "f"}, Span: ranges.Everything}
		w.Begin(all)
		w.Applied(all)
		if undo := w.End(all); len(undo)+len(w.owners) > 0 {
			t.Fatalf("seed %d: after a close %v and %v are left", seed, undo, w.owners)
		}
	}
}

func TestBook_ForgetsWithdrawnFiles(t *testing.T) {
	var b Book
	grant := func(name string, accepts bool) []*Request {
		r := &Request{File: File{Name: name}, Span: ranges.NewSpan(0, ranges.Max, ranges.Write)}
		b.Begin(r)
		b.Applied(r)
		if accepts {
			b.Accept(r)
		}
		return b.End(r)
	}
	grant("kept", true)
	grant("withdrawn", true)
	b.Forget(func(name string) bool { return name == "withdrawn" })
	if kept, withdrawn := grant("kept", false), grant("withdrawn", false); len(kept) != 0 || len(withdrawn) != 1 {
		t.Errorf("undone: %v and %v", kept, withdrawn)
	}
}
