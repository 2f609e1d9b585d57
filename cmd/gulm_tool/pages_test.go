//go:build e2e

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const manualDir = "../../deploy/docs/"

// outputBlock has the golden file that a comment names, if any, the indentation and the text.
var outputBlock = regexp.MustCompile("(?s)(?:<!-- output: (\\S+) -->\n)?( *)```text\n(.*?) *```")

func pageText(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// isExcerpt reports whether the excerpt equals the output, where a line "..." stands for any lines.
func isExcerpt(excerpt, output string) bool {
	var pattern strings.Builder
	for line := range strings.Lines(excerpt) {
		if line == "...\n" {
			pattern.WriteString(`(?:.*\n)*`)
		} else {
			pattern.WriteString(regexp.QuoteMeta(line))
		}
	}
	return regexp.MustCompile("^" + pattern.String() + "$").MatchString(output)
}

func TestPages_isExcerpt(t *testing.T) {
	for excerpt, want := range map[string]bool{
		"a\nb\nc\n": true, "a\n...\nc\n": true, "...\nb\n...\n": true, "a\nc\n": false, "a\nb\n": false, "...\nc\n...\na\n": false, ".\n...\n": false,
	} {
		if got := isExcerpt(excerpt, "a\nb\nc\n"); got != want {
			t.Errorf("%q: got %v", excerpt, got)
		}
	}
}

// TestPages_showGoldenOutput compares each block of output in the manual with the golden file that it names.
func TestPages_showGoldenOutput(t *testing.T) {
	pages, err := filepath.Glob(manualDir + "*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages: %v", err)
	}
	haveOwnTest := map[string]bool{"development.md": true, "scripts.md": true, "why-fenced.md": true}
	for _, page := range pages {
		for _, m := range outputBlock.FindAllStringSubmatch(pageText(t, page), -1) {
			file, excerpt := m[1], strings.ReplaceAll("\n"+m[3], "\n"+m[2], "\n")[1:]
			switch {
			case file == "" && !haveOwnTest[filepath.Base(page)]:
				t.Errorf("%s: name a golden file with <!-- output: FILE --> above:\n%s", page, excerpt)
			case file != "" && !isExcerpt(excerpt, pageText(t, filepath.Join("testdata", file))):
				t.Errorf("%s: testdata/%s does not have:\n%s", page, file, excerpt)
			}
		}
	}
}

// TestPages_showRealJobs runs each command that follows a prompt in a new development cluster.
func TestPages_showRealJobs(t *testing.T) {
	h := newDevHost(t, "tmp")
	session := regexp.MustCompile("```console\n\\$ (?:gulm_tool dev -- )?(.*)\n([^`]*)```")
	for _, page := range []string{"development.md", "jobs.md"} {
		blocks := session.FindAllStringSubmatch(pageText(t, manualDir+page), -1)
		if len(blocks) == 0 {
			t.Errorf("%s shows no command", page)
		}
		for _, m := range blocks {
			if got := h.run(0, "", "--", "sh", "-c", m[1]); got != m[2] {
				t.Errorf("%s: %s prints %q, not %q", page, m[1], got, m[2])
			}
		}
	}
}
