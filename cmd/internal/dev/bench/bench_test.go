package bench

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/fence"
	"lock_gulmd/proto/gulmerr"
)

// TestMain is a part of a local cluster when it is started as one.
func TestMain(m *testing.M) {
	fence.Supervise()
	if slices.Contains(ownBinaries, filepath.Base(os.Args[0])) {
		os.Exit(Main(os.Args[1:], os.Stdin, os.Stdout, os.Stderr, Extras{}))
	}
	os.Exit(m.Run())
}

func TestHistogram_quantiles(t *testing.T) {
	var h histogram
	for i := range 1000 {
		h.add(time.Duration(i+1)*time.Microsecond, 1)
	}
	for part, want := range map[float64]time.Duration{0.5: 500 * time.Microsecond, 0.99: 990 * time.Microsecond, 1: time.Millisecond} {
		if got := h.quantile(part); got < want || got > want+want/25 {
			t.Errorf("quantile %v is %v, want %v or up to 4 %% more", part, got, want)
		}
	}
	for _, d := range []time.Duration{0, 1, 31, 32, 63, 64, 65, 1000, time.Second, time.Hour} {
		if i := bucketOf(d); bucketStart(i) > d || bucketStart(i+1) <= d {
			t.Errorf("%d is in bucket %d, which begins at %d", d, i, bucketStart(i))
		}
	}
}

// fixed returns what a service did, with chosen numbers.
func fixed(each time.Duration) *measured {
	m := &measured{length: 10 * time.Second, messages: 2100}
	m.times.add(each, 900)
	m.times.add(3*each, 90)
	m.times.add(20*each, 10)
	return m
}

func TestPrint(t *testing.T) {
	var out bytes.Buffer
	r := &Result{Work: "pairs", Callers: 16, Sessions: 1, Seconds: 10, Services: []Figure{
		newFigure("lock_gulmd", fixed(time.Millisecond)), newFigure("etcd", fixed(3500*time.Microsecond)),
	}}
	r.Services[0].Ratio = compare([]float64{300, 200, 500}, []float64{100, 100, 100})
	o := newOutages("lock_gulmd", "kill", []time.Duration{50 * time.Millisecond, 300 * time.Millisecond, 42 * time.Millisecond})
	part, seconds := 4.25, 2.9
	c := &Crowd{Sessions: 1000, LoginSeconds: 1.5, Without: &seconds, With: &part, Pair: 1.25}
	h := &Held{Locks: 1000000, PerSecond: 26000, Megabytes: []float64{240, 241, 255}, RestartSeconds: &seconds}
	s := suite{rows: []Row{{Work: "pairs, 1 caller", Target: "4 x", Measured: "3 x [2..5]: 752/s", Rival: "254/s"}}}
	if err := errors.Join(printResult(&out, r), printOutages(&out, o), c.print(&out), h.print(&out), s.print(&out)); err != nil {
		t.Fatal(err)
	}
	if err := (&tool.Env{Stdout: &out}).PrintJSON(r); err != nil {
		t.Fatal(err)
	}
	tooltest.Golden(t, "print.txt", out.String())
}

func TestUsage(t *testing.T) {
	main := func(extras Extras, args ...string) (int, string) {
		var out, errs bytes.Buffer
		return Main(args, nil, &out, &errs, extras), errs.String()
	}
	for _, args := range [][]string{
		{},
		{"bogus"},
		{"pairs", "extra"},
		{"pairs", "--callers", "0"},
		{"pairs", "--shared", "101"},
		{"pairs", "--local", "--node", "n1"},
		{"outages", "--fault", "bogus"},
		{"crowd", "--sessions", "0"},
		{"held", "--locks", "0"},
		{"compare", "etcd", "etcd"},
		{"compare", "--failovers", "-1"},
		{"compare", "redis"},
		{"record"},
	} {
		if code, text := main(Extras{}, args...); code != gulmerr.ExitUsage || !strings.Contains(text, "--help ") {
			t.Errorf("%q: exit code %d: %s", args, code, text)
		}
	}
	for _, args := range [][]string{{"compare"}, {"compare", "etcd"}, {"compare", "redlock", "zookeeper"}, {"check", "file"}} {
		if code, text := main(Extras{}, args...); code == 0 || !strings.Contains(text, "cmd/gulm_bench/full") {
			t.Errorf("%q: exit code %d, and no word of the other program: %s", args, code, text)
		}
	}
	for _, cmd := range rootCommand(&tool.Env{}, Extras{}).Commands() {
		if cmd.Long == "" || !strings.HasPrefix(cmd.Example, "  "+cmd.CommandPath()) {
			t.Errorf("%s has no description or example", cmd.Name())
		}
	}
}
