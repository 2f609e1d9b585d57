//go:build e2e

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

const (
	sampleSource = `package rule

func Allowed(n int) bool {
	if n < 0 || n > 9 {
		return false
	}
	return true
}

func Delay(asked, floor int) int { return max(asked, min(floor, 5)) }

func Save(write func() error, dirty *bool) error {
	if err := write(); err != nil {
		*dirty = true
		return err
	}
	return nil
}

func Count(n *int) {
	for *n < 3 {
		*n++
	}
}
`
	sampleTests = `package rule

import (
	"errors"
	"testing"
)

func TestNegative(t *testing.T) { if Allowed(-1) || !Allowed(1) { t.Fail() } }
func TestDelay(t *testing.T) { if Delay(1, 9) != 5 { t.Fail() } }
func TestSave(t *testing.T) { if Save(func() error { return errors.New("full") }, new(bool)) == nil { t.Fail() } }
func TestCount(t *testing.T) { Count(new(int)) }
func TestBroken(t *testing.T) { Allowed(10); t.Fail() }
`
	callerTests = `package caller

import (
	"testing"

	"sample/rule"
)

func TestSimulation(t *testing.T) { if rule.Delay(7, 1) != 7 { t.Fail() } }
`
	emptyPackage = "package caller\n"
)

func write(t *testing.T, files map[string]string) {
	t.Helper()
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// enterSample makes a module whose last release has the given files. The rest of the sample is new.
func enterSample(t *testing.T, released map[string]string) {
	t.Helper()
	proctest.Need(t, "git")
	t.Chdir(t.TempDir())
	write(t, map[string]string{"go.mod": "module sample\n\ngo 1.27\n"})
	write(t, released)
	script := "git init -q && git add . && git -c user.name=test -c user.email=test@example.org commit -qm release && git rev-parse HEAD"
	commit, err := output(t.Context(), "sh", "-c", script)
	if err != nil {
		t.Fatal(err)
	}
	write(t, map[string]string{
		"rule/rule.go": sampleSource, "rule/rule_test.go": sampleTests, "caller/caller.go": emptyPackage, "caller/caller_test.go": callerTests,
		releases:                          "0.1.0 1 " + string(commit),
		listDirectory + "/scope.toml":     "include = ['rule']\nalso_tested_in = ['caller']\n",
		listDirectory + "/simulator.toml": "",
	})
}

func result(t *testing.T, o options) string {
	t.Helper()
	var out strings.Builder
	o.hints = "hints.json" // in the sample
	err := run(t.Context(), &out, o)
	return fmt.Sprint(&out, "error: ", err)
}

func wantAll(t *testing.T, got string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(got, want) {
			t.Errorf("want %q in:\n%s", want, got)
		}
	}
}

func TestRun_CountsOnlyFailuresThatTheMutantCauses(t *testing.T) {
	enterSample(t, nil)
	write(t, map[string]string{listDirectory + "/simulator.toml": `["rule/rule.go"]
"Delay: without the limit asked" = "caller TestSimulation"
"Allowed: false for n < 0" = "caller TestSimulation"`})
	wantAll(t, result(t, options{}),
		"rule TestBroken is left out",
		"ok       rule/rule.go:4: Allowed: true for n < 0 || n > 9: rule TestNegative",
		"SURVIVED rule/rule.go:4: Allowed: false for n < 0: caller TestSimulation must notice it",
		"SURVIVED rule/rule.go:4: Allowed: false for n > 9: no test reaches",
		"ok       rule/rule.go:10: Delay: without the limit 5: rule TestDelay",
		"ok       rule/rule.go:10: Delay: without the limit min(floor, 5): rule TestDelay",
		"ok       rule/rule.go:10: Delay: without the limit asked: caller TestSimulation",
		"SURVIVED rule/rule.go:10: Delay: without the limit floor: tests that passed with it: 1",
		"ok       rule/rule.go:13: Save: false for err != nil: rule TestSave fails",
		"SURVIVED rule/rule.go:14: Save: without *dirty = true: tests that passed with it: 1",
		"ok       rule/rule.go:22: Count: without *n++: rule TestCount hangs",
		"error: 4 of 10 mutants were not noticed")
	if source, err := os.ReadFile("rule/rule.go"); err != nil || string(source) != sampleSource {
		t.Errorf("the tree has changed: %v\n%s", err, source)
	}

	wantAll(t, result(t, options{places: []string{"rule/rule.go:13"}}), "all 1 mutants were noticed\nerror: <nil>")
}

func TestRun_HintSavesTheSurveyButIsNoResult(t *testing.T) {
	enterSample(t, nil)
	const surveyed, noticed = "TestBroken is left out", "all 1 mutants were noticed"
	o := options{places: []string{"rule/rule.go:13"}}
	write(t, map[string]string{"hints.json": "null"})
	wantAll(t, result(t, o), surveyed, noticed)
	if got := result(t, o); strings.Contains(got, surveyed) || !strings.Contains(got, noticed) {
		t.Errorf("the second run:\n%s", got)
	}

	write(t, map[string]string{"hints.json": `{
		"rule/rule.go: Save: false for err != nil": {"Dir": "rule", "Test": "TestGone"},
		"rule/rule.go: Save: without *dirty = true": {"Dir": "rule", "Test": "TestBroken"}}`})
	o.places = append(o.places, "rule/rule.go:14")
	wantAll(t, result(t, o), "rule TestSave fails", "SURVIVED rule/rule.go:14", "1 of 2 mutants were not noticed")
}

func TestList_HasOnlyChangedLines(t *testing.T) {
	before, count, _ := strings.Cut(sampleSource, "func Count")
	enterSample(t, map[string]string{
		"rule/rule.go":  strings.Replace(before, "*dirty = true", "*dirty = false", 1),
		"rule/count.go": "package rule\n\nfunc Count" + count,
	})
	if err := os.Remove("rule/count.go"); err != nil {
		t.Fatal(err)
	}
	write(t, map[string]string{"rule/new.go": "package rule\n\nfunc Reset(n *int) { *n = 0 }\n"})
	want := "rule/new.go:3: Reset: without *n = 0\nrule/rule.go:14: Save: without *dirty = true\nerror: <nil>"
	if got := result(t, options{list: true}); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	wantAll(t, result(t, options{list: true, places: []string{"rule/rlue.go"}}), "rule/rlue.go has no mutants")
	wantAll(t, result(t, options{list: true, since: "nowhere"}), "nowhere")
}

func TestCheck(t *testing.T) {
	enterSample(t, nil)
	const table = "['rule/rule.go']\n"
	for _, test := range []struct{ list, text, want string }{
		{"simulator", table + "'Count: without *n++' = 'caller TestSimulation'", "the lists match the source\nerror: <nil>"},
		{"simulator", table + "'Count: without *n--' = 'caller TestSimulation'", "simulator.toml: rule/rule.go: Count: without *n--: the source has no such mutant"},
		{"simulator", table + "x = ", "simulator.toml:2:"},
		{"simulator", table + "'Count: without *n++' = 'caller TestGone'", `no test "TestGone"`},
		{"scope", "inclde = []", "scope.toml:1: unknown key inclde"},
		{"scope", "include = ['gone']", "scope.toml: stat gone"},
	} {
		list := listDirectory + "/" + test.list + ".toml"
		write(t, map[string]string{list: test.text})
		wantAll(t, result(t, options{check: true}), test.want)
		write(t, map[string]string{list: ""})
	}
}

func TestGenerate(t *testing.T) {
	for _, test := range []struct{ body, want string }{
		{"if a { return }", "false for a; true for a"},
		{"if a && (b || c) { return }", "false for a && (b || c); true for a; false for b; false for c"},
		{"switch { case a: x++ }", "false for a; true for a; without x++"},
		{"switch x { case a: }", ""},
		{"ok := a && a", "true for a; true for a #2"},
		{"const c = min(1, 2)", ""},
		{"go func() { defer done() }()", "without go func() { defer done() }(); without defer done()"},
		{"v, err := g(); if err != nil { return }", ""},
		{"v, err := g(); if err != nil { undo(); return }", "false for err != nil; without undo()"},
		{"if err := g(); err != nil { return }", "false for err != nil"},
		{`if a { s.log.Warn("a", "b", a && b) }`, ""},
		{"s.mu.Lock(); defer s.mu.Unlock(); _ = f.Close()", ""},
		{"table.Lock(); catalog(); s.replayLog()", "without table.Lock(); without catalog(); without s.replayLog()"},
	} {
		mutants, err := generate("a.go", "package a\nfunc (s *T[K]) f() {\n"+test.body+"\n}")
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, m := range mutants {
			names = append(names, strings.TrimPrefix(m.name, "T.f: "))
		}
		if got := strings.Join(names, "; "); got != test.want {
			t.Errorf("%s: got %q, want %q", test.body, got, test.want)
		}
	}
}

func TestConfinement_HidesProcessesAndNetwork(t *testing.T) {
	if os.Geteuid() != 0 {
		proctest.Missing(t, "root")
	}
	proctest.Need(t, "ip")
	script := fmt.Sprintf(`id -u; test -e /proc/%d || echo alone; ip -brief link show up | cut -d ' ' -f 1; exit 3`, os.Getpid())
	cmd := exec.CommandContext(t.Context(), confinement[0], confinement[1:]...)
	cmd.Args, cmd.Env = append(cmd.Args, "sh", "-c", script), append(os.Environ(), "TMPDIR="+t.TempDir())
	out, _ := cmd.CombinedOutput()
	if string(out) != "65534\nalone\nlo\n" || cmd.ProcessState.ExitCode() != 3 {
		t.Errorf("got status %d and\n%s", cmd.ProcessState.ExitCode(), out)
	}
}

func TestOutline_IgnoresOnlyWhatAMoveChanges(t *testing.T) {
	const before = `{ if r.cfg.limit < 3 { return stop("a") } }`
	for after, same := range map[string]bool{
		"{\n// why\nif h.Limit < 3 {\nreturn disk.Stop(\"a\")\n}\n}": true,
		`{ if r.cfg.lease < 3 { return stop("a") } }`:                false,
		`{ if r.cfg.limit <= 3 { return stop("a") } }`:               false,
		`{ if r.cfg.limit < 3 { return stop("A") } }`:                false,
	} {
		if got := outline(after) == outline(before); got != same {
			t.Errorf("%s counts as moved: %v", after, got)
		}
	}
}

func TestHadLine_OnlyInAnEarlierVersionOfTheFunction(t *testing.T) {
	before := functions{}
	before.add("p", []byte("package p\nfunc (r *R) run() {\nr.a()\nr.b()\n}"))
	for _, c := range []struct {
		function, body string
		want           bool
	}{
		{"Part.Run", "{\np.A()\np.b()\nc()\n}", true},
		{"Part.Run", "{\nc()\np.A()\np.b()\n}", false},
		{"Part.Run", "{\np.a()\np.b()\np.a()\n}", false},
		{"Part.Run", "{\np.a()\nc()\nd()\n}", false},
		{"R.run", "{\nr.b()\nother.a()\n}", false},
		{"Part.stop", "{\np.a()\np.b()\n}", false},
	} {
		if got := before.hadLine("p", c.function, c.body, 1); got != c.want {
			t.Errorf("the first statement of %s %q has only moved: %v", c.function, c.body, got)
		}
	}
}
