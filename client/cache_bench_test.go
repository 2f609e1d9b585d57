package client

import "testing"

// BenchmarkCachedPair measures Lock and Unlock of a lock that the node has.
func BenchmarkCachedPair(b *testing.B) {
	n := dialNode(b, newFake(b, 1), "n1")
	ls, err := n.Join(b.Context(), "cached", JoinOptions{Cache: &Cache{}})
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		l, err := ls.Lock(b.Context(), "r", EX)
		if err == nil {
			err = l.Unlock()
		}
		if err != nil {
			b.Fatal(err)
		}
	}
}
