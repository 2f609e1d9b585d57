package client

import "testing"

// BenchmarkDelegatedRange measures the lock and the unlock of a range in a file that only this node uses.
func BenchmarkDelegatedRange(b *testing.B) {
	n := dialNode(b, newFake(b, 1), "n1")
	ls, err := n.Join(b.Context(), "files", JoinOptions{Cache: &Cache{}})
	if err != nil {
		b.Fatal(err)
	}
	r := Range{Owner: 1, End: 9, Kind: RangeWrite}
	for b.Loop() {
		_, err := ls.TryRangeLock(b.Context(), "f", r)
		if err == nil {
			err = ls.RangeUnlock(b.Context(), "f", r)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
}
