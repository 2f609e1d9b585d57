package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestWrite_keepsBothReadmesAndTheProtocolGuide(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{"deploy/docs", "proto"} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range map[string]string{
		"README.md":             "[manual](deploy/docs/README.md#operate)",
		"deploy/docs/README.md": "[top](../../README.md) [timing](timing.md)",
		"deploy/docs/timing.md": "[index](README.md) [timers](../../ARCHITECTURE.md) [protocol](../../proto/protocol.md#a-session)",
		protocolGuide:           "[timing](../deploy/docs/timing.md) [messages](gulm/v1)",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	if err := write("out"); err != nil {
		t.Fatal(err)
	}

	want := map[string]string{
		"README.md":   "[manual](index.md#operate)",
		"index.md":    "[top](README.md) [timing](timing.md)",
		"timing.md":   "[index](index.md) timers [protocol](proto/protocol.md#a-session)",
		protocolGuide: "[timing](../timing.md) [messages](../proto/gulm/v1)",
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
