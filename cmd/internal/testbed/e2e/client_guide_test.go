//go:build e2e

package e2e

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
)

// guideTest is the head of a test file with the guide's functions. It calls all that need no database.
const guideTest = `package main

import (
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"testing"
	"testing/synctest"

	"lock_gulmd/client"
	"lock_gulmd/cmd/devtest"
	"lock_gulmd/server/gulmtest"
)

func TestGuide(t *testing.T) {
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	checkLockMovesAfterFence(t)
	checkPartitionCancelsWork(t)
	main()
	ctx := t.Context()
	node, err := client.Dial(ctx, client.Config{})
	must(err)
	flushed, written := "", ""
	space, err := joinCached(ctx, node, func(name string) { flushed += name })
	must(err)
	_, err = space.Lock(ctx, "version", client.NL)
	must(err)
	_, err = nextVersion(ctx, space, nil)
	must(err)
	version, err := nextVersion(ctx, space, nil)
	must(err)
	lock, err := space.Lock(ctx, "page", client.EX)
	must(err)
	files, err := node.Join(ctx, "files", client.JoinOptions{})
	must(err)
	must(withHeader(ctx, files, func() error {
		return writeAll(lock, []string{"a", "b"}, func(_ context.Context, record string) error { written += record; return nil })
	}))
	must(errors.Join(lock.Unlock(), node.Logout(ctx)))
	must(client.Lead(ctx, "database", func(ctx context.Context, _ uint64) error {
		following, found := context.WithCancelCause(ctx)
		defer found(nil)
		_ = followDatabase(following, func(address string, _ uint64) { found(errors.New(address)) }, func() {})
		if got := context.Cause(following); got == nil || got.Error() != "db1:5432" {
			t.Errorf("the follower has found %v", got)
		}
		return nil
	}, client.WithAnnounce("db1:5432")))
	if version != 2 || written != "ab" || flushed != "versionversionpage" {
		t.Errorf("version %d, written %q, flushed %q", version, written, flushed)
	}
}
`

// TestClientGuide compiles all Go code of deploy/docs/client.md, and runs it on a node.
func TestClientGuide(t *testing.T) {
	proctest.Long(t)
	var blocks []string
	for _, rest := range strings.Split(string(readPage(t, "deploy/docs/client.md")), "\n```go\n")[1:] {
		block, _, _ := strings.Cut(rest, "\n```\n")
		blocks = append(blocks, block+"\n")
	}
	module, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	dir, replace := t.TempDir(), map[string]string{}
	for name, text := range map[string]string{"main.go": blocks[0], "main_test.go": guideTest + strings.Join(blocks[1:], "")} {
		replace[filepath.Join(module, "guide", name)] = filepath.Join(dir, name)
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	overlay, binary := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "guide")
	text, marshalErr := json.Marshal(map[string]any{"Replace": replace})
	if err := errors.Join(err, marshalErr, os.WriteFile(overlay, text, 0o600)); err != nil {
		t.Fatal(err)
	}
	compile := exec.Command("go", "test", "-vet=off", "-overlay", overlay, "-c", "-o", binary, "./guide")
	compile.Dir = module
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	c := newCluster(t, localcluster.Config{Servers: []string{"lk1"}, Nodes: []string{"n1"}})
	c.StartServers()
	c.StartNode("n1")
	proctest.Start(t, c.Machine("n1").Command(binary)).Exits(0)
}
