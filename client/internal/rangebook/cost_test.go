package rangebook

import (
	"testing"

	"lock_gulmd/proto/ranges"
)

// TestEnd_CostIgnoresOtherGrants: the node's mutex is held meanwhile, and heartbeats need it.
func TestEnd_CostIgnoresOtherGrants(t *testing.T) {
	for _, abandoned := range []bool{false, true} {
		var b Book
		var open []*Request
		for i := range uint64(1000) {
			r := &Request{File: File{Name: "file"}, Span: ranges.NewSpan(2*i, 2*i, ranges.Write), Abandoned: abandoned}
			b.Begin(r)
			b.Applied(r)
			open = append(open, r)
		}
		allocations := testing.AllocsPerRun(10, func() {
			if !abandoned {
				b.Accept(open[0])
			}
			if undo := b.End(open[0]); (len(undo) == 1) != abandoned {
				t.Errorf("abandoned: %v, but undone: %v", abandoned, undo)
			}
			open = open[1:]
		})
		if allocations > 50 {
			t.Errorf("abandoned: %v: %v allocations for one request", abandoned, allocations)
		}
	}
}
