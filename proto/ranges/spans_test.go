package ranges

import (
	"math/rand/v2"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// naiveFile has the mode of each byte of a small file.
type naiveFile [16]Mode

func (n *naiveFile) check(t *testing.T, l List) {
	t.Helper()
	next, before := uint64(0), Nothing
	for _, p := range l {
		if p.Start > p.End || p.Start < next || p.Mode == Nothing || p.Start == next && next > 0 && p.Mode == before {
			t.Fatalf("spans %v are not in order", l)
		}
		next, before = p.End+1, p.Mode
	}
	for at, want := range n {
		if got := l.Parts(Span{Start: uint64(at), End: uint64(at)}); len(got) != 1 || got[0].Mode != want {
			t.Fatalf("byte %d of %v is %v, want %v", at, l, got, want)
		}
	}
}

// TestList_LikeBytes compares random changes with a mode for each byte.
func TestList_LikeBytes(t *testing.T) {
	seed := proctest.FirstSeed(t, 1)
	t.Logf("seed %d", seed)
	rnd := rand.New(rand.NewPCG(seed, 2))
	var held List
	var bytes naiveFile
	for range 20000 {
		to := Span{Start: rnd.Uint64N(16), Mode: Mode(rnd.IntN(3))}
		to.End = to.Start + rnd.Uint64N(16-to.Start)
		if to.Mode != Nothing {
			checkMissing(t, held, &bytes, to)
		}
		held = held.Set(to)
		for at := to.Start; at <= to.End; at++ {
			bytes[at] = to.Mode
		}
		bytes.check(t, held)
	}
}

// checkMissing checks that the parts cover all bytes of which too little is held, and none of which more is held.
func checkMissing(t *testing.T, held List, bytes *naiveFile, want Span) {
	t.Helper()
	parts := held.Missing(want)
	covered := map[uint64]bool{}
	for _, p := range parts {
		for at := p.Start; at <= p.End; at++ {
			covered[at] = true
		}
	}
	more := false
	for at := want.Start; at <= want.End; at++ {
		more = more || bytes[at] > want.Mode
		if bytes[at] < want.Mode && !covered[at] || bytes[at] > want.Mode && covered[at] {
			t.Fatalf("of %v, %v is missing for %v", held, parts, want)
		}
	}
	if more != held.Weakens(want) || !more && len(parts) > 1 {
		t.Fatalf("of %v, %v is missing for %v", held, parts, want)
	}
}
