//go:build e2e

package bench

import (
	"strings"
	"testing"
)

type namedRival struct {
	Rival
	name string
}

func (r namedRival) Name() string { return r.name }

func TestCompare_ratioIsToTheFastestRival(t *testing.T) {
	s := suite{rivals: []Rival{namedRival{name: "slow"}, namedRival{name: "fast"}, namedRival{name: "polling"}}}
	own := []float64{900, 600, 300}
	figure := func(name string, rates ...float64) Figure {
		return Figure{Service: name, MedianPerSecond: median(rates), P50: 1, P99: 2, Ratio: compare(own, rates)}
	}
	s.rows = []Row{
		s.contestRow("queue", "2 x", []Figure{figure("own", own...), figure("slow", 100, 100, 100), figure("fast", 450, 800, 600)}),
		{Work: "feature", Target: "-", Measured: "1/s", Rival: "-"},
	}
	var got strings.Builder
	if err := s.print(&got); err != nil {
		t.Fatal(err)
	}
	const want = `| work | target | measured | slow | fast | polling |
|---|---|---|---|---|---|
| queue | 2 x | 0.75 x [0.5..2]: 600/s, p50 1 ms, p99 2 ms | 100/s, p50 1 ms, p99 2 ms | 600/s, p50 1 ms, p99 2 ms | has no queue |
| feature | - | 1/s | - | - | - |
`
	if got.String() != want {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
	if got := median([]float64{4, 1, 2, 9}); got != 3 {
		t.Errorf("the median of an even number of rounds is %v, want 3", got)
	}
}
