//go:build e2e

package main

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
)

func TestReport(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	dir := shortFolder(t)
	on(c, "config", "pull", dir)
	replaceIn(t, dir, "fence.ccs", "} }", `} pdu { agent = "fence_apc" ip = "192.0.2.1" passwd = "geheim" } }`)
	if r := on(c, "config", "apply", dir, "--yes"); r.Code != 0 {
		t.Fatalf("%+v", r)
	}
	c.Servers[2].Stop()

	file := filepath.Join(dir, "report.tar.gz")
	r := on(c, "report", file)
	if r.Code != 0 || r.Stdout != file+" is written\n" || !strings.Contains(r.Stderr, "not complete: lock server lk3") {
		t.Errorf("%+v", r)
	}
	parts := unpack(t, file)
	for _, name := range []string{"servers/lk1.json", "servers/lk2.json", "status.txt", "status.json", "fence-list.txt", "config-show.txt"} {
		if parts["report/"+name] == "" {
			t.Errorf("%s is missing", name)
		}
	}
	for name, text := range parts {
		if strings.Contains(text, "geheim") || strings.Contains(text, "sealed:") {
			t.Errorf("%s has a password", name)
		}
	}
	if r := on(c, "report", file); r.Code == 0 || !strings.Contains(r.Stderr, "file exists") {
		t.Errorf("an existing file: %+v", r)
	}
}

// unpack returns the files of an archive.
func unpack(t *testing.T, path string) map[string]string {
	t.Helper()
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	packed, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	parts := map[string]string{}
	for archive := tar.NewReader(packed); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return parts
		}
		text, unread := io.ReadAll(archive)
		if err := errors.Join(err, unread); err != nil {
			t.Fatal(err)
		}
		parts[header.Name] = string(text)
	}
}
