package main

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
)

// hints has the test that last noticed each mutant. Trying that one first saves the survey of all other tests, which takes most of
// a run. A hint is no result: its test has to pass without the mutant and to notice it again.
type hints map[string]hint

type hint struct{ Dir, Test string }

func hintKey(m *mutant) string { return m.file + ": " + m.name }

// hintsInCache returns the path of the hints in the build cache.
func hintsInCache(ctx context.Context) (string, error) {
	cache, err := output(ctx, "go", "env", "GOCACHE")
	return filepath.Join(strings.TrimSpace(string(cache)), "gulm-mutants.json"), err
}

// readHints returns no hints if the file is missing or damaged.
func readHints(path string) hints {
	var h hints
	data, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(data, &h) != nil || h == nil {
		return hints{}
	}
	return h
}

func (h hints) write(path string) error {
	data, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return os.WriteFile(path, data, 0o600)
}
