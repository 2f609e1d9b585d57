//go:build e2e

package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/localcluster"
	"lock_gulmd/cmd/proctest"
)

// page is a document with code that readers copy.
type page string

func readPage(t *testing.T, name string) page {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return page(text)
}

// code returns the first block in this language below a heading or another text.
func (p page) code(t *testing.T, below, language string) string {
	t.Helper()
	_, rest, _ := strings.Cut(string(p), below)
	_, rest, _ = strings.Cut(rest, "\n```"+language+"\n")
	block, _, found := strings.Cut(rest, "\n```\n")
	if !found {
		t.Fatalf("no block of code below %q", below)
	}
	return block + "\n"
}

// build builds a program in a module of its own, as the README says, with a clone of this module beside it.
func build(t *testing.T, program string) string {
	t.Helper()
	clone, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	folder := filepath.Join(dir, "program")
	err = errors.Join(os.Symlink(clone, filepath.Join(dir, "lock_gulmd")), os.Mkdir(folder, 0o700), os.WriteFile(filepath.Join(folder, "main.go"), []byte(program), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	commands := readPage(t, "README.md").code(t, "\nThe module has no public address yet.", "")
	cmd := exec.Command("sh", "-exc", "go mod init example.com/program\n"+commands+"go build -o program .")
	cmd.Dir = folder
	// All that it needs is in the module cache.
	cmd.Env = append(os.Environ(), "GOPROXY=off", "GOSUMDB=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return filepath.Join(folder, "program")
}

// TestReadme: the README's command and its program of fewer than ten lines do the job, as they are.
func TestReadme(t *testing.T) {
	readme := readPage(t, "README.md")
	program := readme.code(t, "\n## Locks from your program\n", "go")
	if lines := strings.Count(strings.ReplaceAll(program, "\n\n", "\n"), "\n"); lines >= 10 {
		t.Errorf("the program has %d lines", lines)
	}

	c := newCluster(t, localcluster.Config{Servers: []string{"lk1"}, Nodes: []string{"n1"}})
	c.StartServers()
	c.StartNode("n1")
	bin := t.TempDir()
	done := filepath.Join(bin, "done")
	if err := os.WriteFile(filepath.Join(bin, "rsync"), []byte("#!/bin/sh\necho $* with token $GULM_TOKEN >> "+done+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	c.Env = []string{"PATH=" + bin + ":" + binDir + ":" + os.Getenv("PATH")}
	for i, command := range []string{readme.code(t, "\n## Run a job on one machine only\n", ""), build(t, program)} {
		proctest.Start(t, c.Machine("n1").Command("sh", "-c", command)).Exits(0)
		log, _ := os.ReadFile(done)
		if strings.Count(string(log), "-a /data/ /backup with token ") != i+1 {
			t.Errorf("%s: %s", command, log)
		}
	}

	etcd := readPage(t, "deploy/docs/moving-from-etcd.md").code(t, "\nA program with one lock:\n", "go")
	proctest.Start(t, c.Machine("n1").Command(build(t, etcd))).Exits(0)
	if fenced := c.Fenced(); fenced != "" {
		t.Errorf("fenced: %s", fenced)
	}
}
