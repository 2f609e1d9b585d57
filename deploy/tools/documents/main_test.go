package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestWrite_keepsBothReadmesAndOmitsInternals(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll(internals, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"README.md":              "[manual](deploy/docs/README.md#operate)",
		"deploy/docs/README.md":  "[top](../../README.md) [timing](timing.md)",
		"deploy/docs/timing.md":  "[index](README.md) [timers](internals/timers.md)",
		internals + "/timers.md": "for contributors",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	if err := write("out"); err != nil {
		t.Fatal(err)
	}

	want := map[string]string{
		"README.md": "[manual](index.md#operate)",
		"index.md":  "[top](README.md) [timing](timing.md)",
		"timing.md": "[index](index.md) timers",
	}
	entries, err := os.ReadDir("out")
	if err != nil || len(entries) != len(want) {
		t.Fatalf("installed %v, %v; want %d files", entries, err, len(want))
	}
	for name, text := range want {
		if got, err := os.ReadFile(filepath.Join("out", name)); err != nil || string(got) != text {
			t.Errorf("%s is %q, %v; want %q", name, got, err, text)
		}
	}
}
