package bench

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/tool"
)

type namedRival struct {
	Rival
	name string
}

func (r namedRival) Name() string { return r.name }

func TestCompare_ratioIsToTheFastestRival(t *testing.T) {
	s := newSuite(&tool.Env{Stderr: io.Discard})
	s.rivals = []Rival{namedRival{name: "slow"}, namedRival{name: "fast"}, namedRival{name: "polling"}}
	figure := func(name string, rates ...float64) Figure {
		return Figure{Service: name, MedianPerSecond: median(rates), P50: 1, P99: 2, rates: rates}
	}
	s.add(s.contestRow("queue", "2 x", figure("own", 900, 600, 300), []Figure{figure("slow", 100, 100, 100), figure("fast", 450, 800, 600)}))
	s.add(Row{Work: "feature", Target: "-", Measured: "1/s", Rival: "-"})
	var got strings.Builder
	if err := s.print(&got); err != nil {
		t.Fatal(err)
	}
	const want = `| work | target | measured | slow | fast | polling |
|---|---|---|---|---|---|
| queue | 2 x | 0.75 x [0.5..2]: 600/s, p50 1 ms, p99 2 ms | 100/s, p50 1 ms, p99 2 ms; 6 x [3..9] | 600/s, p50 1 ms, p99 2 ms; 0.75 x [0.5..2] | has no queue |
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
	d := duels{suite: newSuite(&tool.Env{Stderr: io.Discard}), otherName: "other"}
	d.rounds, d.rivals = 3, []Rival{namedRival{name: "other"}}
	err := d.against(t.Context(), "work", "2 x", func(service JobService) side {
		if service == nil {
			return sideWith(4, 10, 6)
		}
		return sideWith(1, 20, 3)
	})
	if err != nil || d.rows[0].Measured != "2 x [0.5..4]: 3 ms" || d.rows[0].Rival != "6 ms" || !slices.Equal(order, []float64{1, 4, 20, 10, 3, 6}) {
		t.Errorf("%+v in the order %v: %v", d.rows, order, err)
	}
	if err := d.against(t.Context(), "work", "2 x", func(JobService) side { return sideWith(1) }); !errors.Is(err, io.EOF) {
		t.Errorf("a side fails in the second round: %v", err)
	}
}

func TestCompare_ChecksItsFlagsBeforeItStarts(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	for line, want := range map[string]string{
		"--only leaders": "no row", "--only=": "no row", "--only leader/": "no row", "redlock --only leader": "etcd alone", "--scale 0": "must be positive",
		"etcd --only leader,job --scale 10": "add its directory to $PATH",
	} {
		var errs strings.Builder
		code := Main(strings.Fields("compare "+line), nil, io.Discard, &errs, Extras{Rivals: map[string]StartRival{}})
		if code == 0 || !strings.Contains(strings.Join(strings.Fields(errs.String()), " "), want) {
			t.Errorf("%s: exit status %d: %s", line, code, &errs)
		}
	}
}

func TestChoose_RowsAndServices(t *testing.T) {
	for _, c := range []struct {
		only, named []string
		want        string
	}{
		{[]string{"python", "job/lease", "idle"}, nil, "idle job/lease python/pause python/loop: etcd"},
		{[]string{"pairs", "handoff"}, nil, "handoff pairs: etcd zookeeper redlock"},
		{[]string{"pairs"}, []string{"zookeeper"}, "pairs: zookeeper"},
		{nil, []string{"redlock"}, "idle pairs: redlock"},
	} {
		chosen, services, err := choose(c.only, c.named)
		var rows []string
		for _, row := range chosen {
			rows = append(rows, row.name)
		}
		if got := strings.Join(rows, " ") + ": " + strings.Join(services, " "); err != nil || got != c.want {
			t.Errorf("%v of %v: got %s, want %s: %v", c.only, c.named, got, c.want, err)
		}
	}
	for _, c := range comparisons {
		if !strings.Contains(compareLong, "\n  "+c.name+" ") {
			t.Errorf("the help lacks the row %s", c.name)
		}
	}
}
