package statetest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/proto/goldentest"
)

// RunStories plays each file that matches a pattern in a subtest, and with -update writes the
// answers into the files. It calls start for each file; what that returns carries out one
// command and returns its answer, "" or whole lines, or an error, which ends the subtest. Run
// reports whether all files were played: -run may have left some out.
func RunStories(t *testing.T, pattern string, start func() func(command string) (string, error)) bool {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("no stories match %s: %v", pattern, err)
	}

	played := 0
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			played++
			script, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			answered, err := play(string(script), start())
			if err != nil {
				t.Fatalf("%s:%v", file, err)
			}
			goldentest.Check(t, file, answered)
		})
	}
	return played == len(files)
}

// play returns a script with the answers that its commands have now.
func play(script string, do func(string) (string, error)) (string, error) {
	var out, answers strings.Builder
	inAnswers := false
	number := 0
	for line := range strings.Lines(strings.TrimRight(script, "\n") + "\n\n") {
		number++
		text := strings.TrimSpace(line)
		if inAnswers && text != "" {
			continue // an old answer
		}

		switch {
		case inAnswers:
			out.WriteString(answers.String())
			answers.Reset()
			inAnswers = false
		case text == "----":
			inAnswers = true
		case text != "" && text[0] != '#':
			answer, err := do(text)
			if err != nil {
				return "", fmt.Errorf("%d: %s: %w", number, text, err)
			}
			answers.WriteString(answer)
		}
		out.WriteString(line)
	}
	return strings.TrimRight(out.String(), "\n") + "\n", nil
}
