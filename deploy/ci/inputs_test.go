//go:build e2e

package ci

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"lock_gulmd/cmd/proctest"
)

// inSuites runs shell commands at the root of the tree with the tables of the release check, and returns the lines of their output.
func inSuites(t *testing.T, commands string, args ...string) []string {
	t.Helper()
	const prelude = "set -euo pipefail; . deploy/ci/runner.sh; . deploy/ci/suites.sh; . deploy/ci/inputs.sh; "
	cmd := exec.Command(proctest.Need(t, "bash"), append([]string{"-c", prelude + commands, "test"}, args...)...)
	cmd.Dir = "../.."
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", commands, err, out)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

// inputsAmong returns those of the given files that are inputs of each suite.
func inputsAmong(t *testing.T, files map[string][]string) map[string][]string {
	t.Helper()
	var args []string
	for suite, candidates := range files {
		args = append(args, suite, strings.Join(candidates, "\n"))
	}
	inputs := map[string][]string{}
	for _, line := range inSuites(t, `while (($#)); do echo "$1" $(inputs_of "$1" <<<"$2"); shift 2; done`, args...) {
		words := strings.Fields(line)
		inputs[words[0]] = words[1:]
	}
	return inputs
}

func TestInputs_Rules(t *testing.T) {
	const machines, tests = "kernel/6.1/nodes/core kernel/6.1/servers/agree boot/guide procedures/hung soak", "readme manual e2e/nodes"
	users := map[string]string{
		"server/internal/state/lock/table.go":             machines + " " + tests,
		"server/internal/console/page/help.md":            machines + " " + tests,
		"deploy/package/systemd/gulm_noded.service":       machines + " " + tests,
		"deploy/ci/steps.sh":                              machines + " " + tests,
		"something/new":                                   machines + " " + tests,
		"server/internal/state/lock/table_test.go":        tests,
		"server/internal/state/lock/testdata/story/a.txt": tests,
		"client/kernel/internal/central/a_test.go":        "kernel/6.1/servers/agree " + tests,
		"deploy/ci/kernel/cluster.sh":                     "kernel/6.1/nodes/core kernel/6.1/servers/agree",
		"deploy/ci/kernel/uml-timer.c":                    "kernel/6.1/nodes/core kernel/6.1/servers/agree boot/guide",
		"deploy/ci/mutants/lock.toml":                     "",
		"deploy/docs/jobs.md":                             "procedures/hung manual",
		"deploy/docs/certificates.md":                     "boot/guide manual",
		"deploy/docs/README.md":                           "manual",
		"README.md":                                       "readme",
		"CHANGELOG.md":                                    "",
		"server/DESIGN.md":                                "",
	}
	suites, files := strings.Fields(machines+" "+tests), map[string][]string{}
	for _, suite := range suites {
		files[suite] = slices.Collect(maps.Keys(users))
	}
	inputs := inputsAmong(t, files)
	for file, want := range users {
		got := slices.DeleteFunc(slices.Clone(suites), func(suite string) bool { return !slices.Contains(inputs[suite], file) })
		if strings.Join(got, " ") != want {
			t.Errorf("%s is an input of %q, want %q", file, got, want)
		}
	}
}

// functions has the text of shell or Go functions by their names, without comments. Each lasts until the next one. What precedes
// the first one of a file has the empty name.
type functions map[string]string

var (
	functionStart = regexp.MustCompile(`^(\w+)\(\) |^func (?:\(.*?\) )?(\w+)`)
	codeComment   = regexp.MustCompile(`(^|\s)(#|//)\s.*`)
)

// codeWords splits code into the names of functions and, with further characters, of files.
func codeWords(code, further string) []string {
	return strings.FieldsFunc(code, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '_' && !strings.ContainsRune(further, r)
	})
}

// glob returns the files of the tree that match, relative to its root.
func glob(t *testing.T, patterns ...string) (files []string) {
	t.Helper()
	for _, pattern := range patterns {
		matches, err := filepath.Glob("../../" + pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range matches {
			files = append(files, strings.TrimPrefix(match, "../../"))
		}
	}
	return files
}

func readFunctions(t *testing.T, files []string) functions {
	t.Helper()
	all := functions{}
	for _, file := range files {
		name := ""
		for line := range strings.Lines(treeFile(t, file) + "\n") {
			if m := functionStart.FindStringSubmatch(line); m != nil {
				name = m[1] + m[2]
			}
			all[name] += codeComment.ReplaceAllString(line, "")
		}
	}
	return all
}

// reach returns a text and that of all functions which it may call: any word may be a call, except the name of a story.
func (f functions) reach(text string, stories []string) string {
	seen := map[string]bool{}
	texts := []string{text}
	for i := 0; i < len(texts); i++ {
		for _, word := range codeWords(texts[i], "") {
			if !seen[word] && f[word] != "" && !slices.Contains(stories, word) {
				seen[word] = true
				texts = append(texts, f[word])
			}
		}
	}
	return strings.Join(texts, "\n")
}

// filesRead returns the pages that code names, and the tests that it compiles.
func filesRead(t *testing.T, code string) (files []string) {
	t.Helper()
	for _, page := range codeWords(code, "*-.") {
		if !strings.HasSuffix(page, ".md") {
			continue
		}
		if _, err := os.Stat("../../" + page); err == nil {
			files = append(files, page)
		} else {
			files = append(files, glob(t, "deploy/docs/"+page)...)
		}
	}
	for _, directory := range captures(`go test .*-c .* \./(\S+)`, code) {
		files = append(files, glob(t, directory+"/*_test.go")...)
	}
	slices.Sort(files)
	return slices.Compact(files)
}

// wantInputs gets the files that each suite reads.
func wantInputs(t *testing.T, read map[string][]string) {
	t.Helper()
	if len(read) == 0 {
		t.Fatal("found no suite that reads a file")
	}
	inputs := inputsAmong(t, read)
	for suite, files := range read {
		for _, file := range files {
			if !slices.Contains(inputs[suite], file) {
				t.Errorf("%s reads %s, but a change to that file would keep its result: add it in inputs.sh", suite, file)
			}
		}
	}
}

// rig is a script with stories.
type rig struct {
	kind, storyPrefix string
	parts             []string
}

func TestInputs_HaveWhatTheStoriesRead(t *testing.T) {
	suites := inSuites(t, `for suite in $(names_in "$steps"); do echo "$suite $(stories_of "$suite")"; done`)
	plainNames := strings.Fields(strings.Join(captures(`(?m)^stories=\((.*)\)`, treeFile(t, "deploy/ci/boot.sh")), " "))
	for _, file := range glob(t, "deploy/ci/kernel/stories*.sh") {
		plainNames = append(plainNames, captures(`(?m)^(\w+)\(\) \{ # story:`, treeFile(t, file))...)
	}
	for _, rig := range []rig{
		{"kernel", "", []string{"deploy/ci/kernel/*.sh"}},
		{"boot", "", []string{"deploy/ci/boot/*.sh"}},
		{"procedures", "story_", []string{"deploy/ci/procedures/*.sh", "deploy/ci/namespaces.sh"}},
	} {
		t.Run(rig.kind, func(t *testing.T) { rig.checkInputs(t, suites, plainNames) })
	}
}

// checkInputs gets the lines "SUITE STORY...", and the stories whose functions have no prefix.
func (r rig) checkInputs(t *testing.T, suites, plainNames []string) {
	script := "deploy/ci/" + r.kind + ".sh"
	parts := glob(t, append(r.parts, "deploy/ci/steps.sh")...)
	code := readFunctions(t, parts)
	common := code[""] + codeComment.ReplaceAllString(treeFile(t, script), "")
	read, checked, reached := map[string][]string{}, map[string]bool{}, ""
	for _, line := range suites {
		suite, stories, _ := strings.Cut(line, " ")
		if !strings.HasPrefix(suite, r.kind+"/") || checked[stories] {
			continue
		}
		checked[stories] = true
		text := common
		for story := range strings.FieldsSeq(stories) {
			if code[r.storyPrefix+story] == "" {
				t.Errorf("%s has the story %s, which does not exist", suite, story)
			}
			text += code[r.storyPrefix+story] + code[story+"_setup"]
		}
		text = code.reach(text, plainNames)
		reached += text
		read[suite] = slices.Concat(filesRead(t, text), parts, []string{script})
	}
	wantInputs(t, read)

	// A function whose name is computed would escape the check above. Some stories are in no suite.
	for _, story := range append(plainNames, "story_restore") {
		reached += code.reach(code[story]+code[story+"_setup"], plainNames)
	}
	for name, text := range readFunctions(t, glob(t, r.parts[0])) {
		if name != "" && len(filesRead(t, text)) > 0 && !strings.Contains(reached, text) {
			t.Errorf("%s reads %q, but no story calls it by its name", name, filesRead(t, text))
		}
	}
}

func TestInputs_HaveWhatOtherScriptsRead(t *testing.T) {
	steps, read := readFunctions(t, []string{suitesScript}), map[string][]string{}
	for _, suite := range inSuites(t, `names_in "$steps" | grep -vE '^(boot|kernel|procedures)/'`) {
		kind, _, _ := strings.Cut(suite, "/")
		for _, script := range captures(`(deploy/ci/\w+\.sh)`, steps["step_"+kind]) {
			read[suite] = slices.Concat(read[suite], filesRead(t, codeComment.ReplaceAllString(treeFile(t, script), "")), []string{script})
		}
	}
	wantInputs(t, read)
}

// The gate runs the tests of other packages that read pages, on every commit.
func TestInputs_HaveWhatTheScenariosRead(t *testing.T) {
	code := readFunctions(t, glob(t, "cmd/internal/testbed/e2e/*_test.go"))
	steps, read := readFunctions(t, []string{suitesScript}), map[string][]string{}
	for name, text := range code {
		if !strings.HasPrefix(name, "Test") {
			continue
		}
		suite := "e2e/cluster"
		for _, other := range []string{"readme", "manual"} {
			if slices.Contains(codeWords(steps["step_"+other], ""), name) {
				suite = other
			}
		}
		read[suite] = append(read[suite], filesRead(t, code.reach(text, nil))...)
	}
	wantInputs(t, read)
}
