package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

const sample = `package sample

import ("os"; "testing")

func FirstSeed() string { return os.Getenv("GULM_SEED") }
func indirect() string { return FirstSeed() }

func TestPlain(t *testing.T) {}
func TestSound(t *testing.T) { FirstSeed() }
func TestSkipped(t *testing.T) { t.Skip(FirstSeed()) }
func TestRare(t *testing.T) {
	if seed := indirect(); seed != "" && seed[len(seed)-1] == '7' { t.Fatal("planted") }
}
func FuzzSound(f *testing.F) { f.Fuzz(func(*testing.T, []byte) {}) }
func FuzzLong(f *testing.F) {
	f.Fuzz(func(t *testing.T, b []byte) { if len(b) > 2 { t.Fatal("planted") } })
}
`

func enterSample(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"go.mod": "module sample\ngo 1.27\n", "sample_test.go": sample} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDiscover(t *testing.T) {
	enterSample(t)
	targets, err := discover(t.Context(), []string{"./..."}, regexp.MustCompile(""))
	if got := strings.ReplaceAll(fmt.Sprint(targets), "./. ", ""); err != nil || got != "[FuzzLong FuzzSound TestRare TestSkipped TestSound]" {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestSearch_SeedFixesTheSeedsOfTheTests(t *testing.T) {
	proctest.Long(t)
	enterSample(t)
	failure := func(seed string) string {
		t.Setenv("GULM_SEED", seed)
		var out strings.Builder
		err := run(t.Context(), &out, false, "Rare", []string{"1h"})
		return fmt.Sprint(regexp.MustCompile(`GULM_SEED=\d+ go test`).FindString(out.String()), err)
	}
	first := failure("1")
	if again, other := failure("1"), failure("2"); !strings.Contains(first, "go test") || again != first || other == first {
		t.Errorf("seed 1 gives %q and %q, seed 2 gives %q", first, again, other)
	}
	if got := failure("x"); !strings.Contains(got, "want a decimal number") {
		t.Errorf("a bad seed gives %q", got)
	}
}

func TestSearch_RejectsBadArguments(t *testing.T) {
	enterSample(t)
	for _, test := range []struct{ only, args, want string }{
		{"", "", "usage"},
		{"", "1m -exact", "usage"},
		{"", "30", "such as 30m"},
		{"(", "1m", "-run"},
		{"Plain", "1m", "no seeded test"},
	} {
		if err := run(t.Context(), io.Discard, false, test.only, strings.Fields(test.args)); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%+v: got %v", test, err)
		}
	}
}

func TestSearch_PrintsCommandsThatRepeatFailures(t *testing.T) {
	proctest.Long(t)
	enterSample(t)
	var out strings.Builder
	// It ends as soon as no target is left.
	if err := run(t.Context(), &out, false, "Rare|Long|Skipped", []string{"1h"}); err == nil {
		t.Errorf("the search passed:\n%s", &out)
	}
	_, summary, _ := strings.Cut(out.String(), "2 of 3 targets ran")
	commands := regexp.MustCompile(`(?m)^ +.*go test .*`).FindAllString(summary, -1)
	if len(commands) != 2 {
		t.Fatalf("want two commands:\n%s", &out)
	}
	for _, command := range commands {
		if text, err := exec.CommandContext(t.Context(), "sh", "-c", command).CombinedOutput(); err == nil || !strings.Contains(string(text), "planted") {
			t.Errorf("%s: %v\n%s", command, err, text)
		}
	}

	if err := run(t.Context(), &out, false, "Skipped", []string{"1h"}); err == nil {
		t.Error("a search in which nothing ran has passed")
	}
	out.Reset()
	if err := run(t.Context(), &out, false, "Sound", []string{"8s"}); err != nil || !strings.Contains(out.String(), "2 of 2 targets ran") {
		t.Errorf("%v:\n%s", err, &out)
	}
}

func TestSearch_GivesTheSimulatorAThirdAndAddsUpItsCounts(t *testing.T) {
	var out strings.Builder
	s := &search{targets: []*target{{name: simulator}}, out: &out, reached: reach{}}
	for i := range 100 {
		s.targets = append(s.targets, &target{name: fmt.Sprint("Test", i)})
	}
	const output = "x.go:1: pairs: death + cut off=1 job + death=2\nseed.go:2: simulated 0.1 cluster-hours; sometimes: cut off=3 excused outage: slow master=2 holder told=4\n"
	for range 30 {
		s.record(s.next(time.Now().Add(time.Hour)), outcome{output: output}, time.Second)
	}
	if err := s.report(); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{" 30 cut off\n", " 40 holder told\n", " death  10\n", " job   0  20\n", "):\n      20 outage: slow master\n", "21 of 101 targets ran"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
}
