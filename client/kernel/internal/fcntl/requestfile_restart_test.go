package fcntl

import (
	"path/filepath"
	"slices"
	"testing"
)

func TestRequestFile_ReachesTheNextProcess(t *testing.T) {
	path := filepath.Join(t.TempDir(), "requests")
	var q *requestFile
	restart := func(want ...stored) {
		t.Helper()
		next, err := openRequests(path, func() {})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = next.close() })
		q = next
		if got := q.all(); !slices.Equal(got, want) {
			t.Fatalf("found %+v, want %+v", got, want)
		}
	}
	read := func() int {
		place := q.prepare(1)[0]
		q.word(place, 0).Store(1)
		return place
	}
	restart()
	a := read()
	q.setOwner(a, 7)
	q.answer(a, &record{})
	restart(stored{a, 1, 7, true})
	b := read()
	q.remove(a)
	restart(stored{b, 2, 0, false})
	read()
	restart(stored{b, 2, 0, false}, stored{a, 3, 0, false})
}
