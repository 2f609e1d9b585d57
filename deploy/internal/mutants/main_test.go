package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

const (
	sampleSource = "package sample\n\nfunc allowed(n int) bool {\n\tif n < 0 || n > 9 {\n\t\treturn false\n\t}\n\treturn true\n}\n"
	sampleTests  = `package sample

import "testing"

func TestNegative(t *testing.T) { if allowed(-1) { t.Fail() } }
func TestBroken(t *testing.T) { t.Fail() }
func TestSkipped(t *testing.T) { t.Skip() }
`
)

func entry(name, text, test string) string {
	return fmt.Sprintf("[%s]\nguarantee = 'S1'\nfile = 'sample.go'\ntext = %q\nwith = '@ && !ON'\npackage = '.'\ntest = %q\n", name, text, test)
}

func enterSample(t *testing.T, list string) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll(lists, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"go.mod": "module sample\n", "sample.go": sampleSource, "sample_test.go": sampleTests, lists + "/a.toml": list} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestRun_CountsOnlyFailuresThatTheMutantCauses(t *testing.T) {
	enterSample(t, entry("low", "n < 0", "TestNegative")+entry("high", "n > 9", "TestNegative")+
		entry("broken", "n < 0", "TestBroken")+entry("skipped", "n < 0", "TestSkipped"))
	var out strings.Builder
	if err := run(t.Context(), &out, false, nil); err == nil || !strings.Contains(err.Error(), "3 of 4") {
		t.Errorf("got %v", err)
	}
	for _, want := range []string{"ok   S1 low:", "FAIL S1 high: not noticed", "FAIL S1 broken: TestBroken also fails", "FAIL S1 skipped: TestSkipped did not run"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("want %q in:\n%s", want, &out)
		}
	}
	if source, err := os.ReadFile("sample.go"); err != nil || string(source) != sampleSource {
		t.Errorf("the tree has changed: %v\n%s", err, source)
	}
}

func TestSplitsConjunction(t *testing.T) {
	for _, test := range []struct {
		text, with string
		want       bool
	}{
		{"a", "@ || ON", true},
		{"a", "(@ || ON)", false},
		{"a", "ON || @", false},
		{"b", "ON || @", true},
		{"b", "(ON || @)", false},
		{"b", "@ || ON", false},
	} {
		if got := (mutant{Text: test.text, With: test.with}).splitsConjunction("if a &&\n\tb {"); got != test.want {
			t.Errorf("%q at %s: got %v", test.with, test.text, got)
		}
	}
}

func TestCheck(t *testing.T) {
	good := entry("low", "n < 0", "TestNegative")
	for _, test := range []struct{ list, words, want string }{
		{good, "low a S1", "all 1 mutants match"},
		{good, "lwo", `"lwo" is not the name`},
		{good + "tset = 1", "", "a.toml:8: unknown key low.tset"},
		{good + "x = ", "", "a.toml:8:"},
		{entry("low", "n < 1", "TestNegative"), "", "0 times"},
		{entry("low", "return", "TestNegative"), "", "2 times"},
		{entry("low", "func", "TestNegative"), "", "not valid Go"},
		{entry("low", "n < 0", "TestGone"), "", `no test "TestGone"`},
		{strings.Replace(good, "!ON", "false", 1), "", "needs ON"},
		{strings.Replace(good, "!ON", "!ON && renamed", 1), "", "undefined: renamed"},
		{"", "", "no mutants"},
	} {
		enterSample(t, test.list)
		var out strings.Builder
		err := run(t.Context(), &out, true, strings.Fields(test.words))
		if got := fmt.Sprint(&out, err); !strings.Contains(got, test.want) {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}
