package ci

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestSuites_HaveEveryStory: a story on virtual machines that no suite names would never run, and nothing would show
// that it has stopped passing.
func TestSuites_HaveEveryStory(t *testing.T) {
	suites := treeFile(t, "deploy/ci/release-check.sh") + "\n" + treeFile(t, "deploy/ci/gfs2.sh")
	for _, rig := range []struct{ files, definition, call string }{
		{"kernel/stories*.sh", `(?m)^(\w+)\(\) \{ # story:`, `(?: kernel \S+ (?:nodes|servers|both)|ci/kernel\.sh)((?: [a-z]\w*)+)`},
		{"boot.sh", `(?m)^stories=\((.*)\)$`, `ci/boot\.sh((?: [a-z]\w*)+)`},
		{"san/stories.sh", `(?m)^story_(\w+)\(\)`, `ci/san\.sh((?: [a-z]\w*)+)`},
	} {
		files, err := filepath.Glob(rig.files)
		if err != nil {
			t.Fatal(err)
		}
		var stories []string
		for _, file := range files {
			stories = append(stories, capturedWords(rig.definition, treeFile(t, "deploy/ci/"+file))...)
		}
		named := capturedWords(rig.call, suites)
		if len(named) == 0 {
			t.Errorf("no suite runs a story of %s", rig.files)
		}
		for _, story := range stories {
			if !slices.Contains(named, story) {
				t.Errorf("the story %s of %s is in no suite: add it to a row in deploy/ci/release-check.sh", story, rig.files)
			}
		}
		for _, word := range named {
			isUser := slices.Contains([]string{"gfs2", "ocfs2", "md", "lvm"}, word)
			if !isUser && !slices.Contains(stories, word) {
				t.Errorf("a suite names the story %s, which %s does not have", word, rig.files)
			}
		}
	}
}

// capturedWords returns the words in the first group of each match.
func capturedWords(pattern, text string) (words []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		words = append(words, strings.Fields(match[1])...)
	}
	return words
}
