package bench

import (
	"context"
	"errors"
	"io"
	"slices"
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

func TestDuel_SidesTakeTurns(t *testing.T) {
	var order []float64
	sideWith := func(times ...float64) side {
		return func(context.Context) (float64, error) {
			if len(times) == 0 {
				return 0, io.EOF
			}
			order, times = append(order, times[0]), times[1:]
			return order[len(order)-1], nil
		}
	}
	row, theirs, err := duelRow(t.Context(), "work", "2", 3, sideWith(2, 30, 4), sideWith(4, 10, 2))
	if err != nil || row.Measured != "2 x [0.5..3]: 4 ms" || theirs != "4 ms" || !slices.Equal(order, []float64{2, 4, 30, 10, 4, 2}) {
		t.Errorf("%+v against %s in the order %v: %v", row, theirs, order, err)
	}
	if _, _, err := duelRow(t.Context(), "work", "2", 2, sideWith(1, 1), sideWith(1)); !errors.Is(err, io.EOF) {
		t.Errorf("a side fails in the second round: %v", err)
	}
}

func TestCompare_ChecksItsFlagsBeforeItStarts(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	for line, want := range map[string]string{
		"--only leaders": "want some of leader,", "--only=": "want some of", "redlock --only leader": "etcd alone", "--scale 0": "must be positive",
		"--only leader --failovers 1": "failovers", "etcd --only leader,listing --scale 10": "add DIR to $PATH",
	} {
		var errs strings.Builder
		code := Main(strings.Fields("compare "+line), nil, io.Discard, &errs, Extras{Rivals: map[string]StartRival{}})
		if code == 0 || !strings.Contains(strings.Join(strings.Fields(errs.String()), " "), want) {
			t.Errorf("%s: exit status %d: %s", line, code, &errs)
		}
	}
}
