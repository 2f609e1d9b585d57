//go:build e2e

package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/ranges"
)

// TestMigrate migrates what binaries of the release have written, and serves it. lk1 has the default log store, lk2 has
// bolt and snapshots, and lk3 was stopped before any lock was taken.
func TestMigrate(t *testing.T) {
	c := newCluster(t)
	holder, lastToken := writeOldDirectories(c)
	before := c.fingerprint("lk1", "lk2", "lk3")

	old := c.server("new", "lk1", "lk1")
	old.Exits(1)
	c.awaitOutput(old, "a build before 0.1.0.*gulm_migrate")
	rejectBadInput(c)

	kept := []string{
		"kept: 6 locks, 2 byte ranges, 2 value blocks", "not valid: 1 value", `dirty: journal 0 of lockspace "fs"`,
		"pending: node failed (", "pending: node holder (", "pending: node mounter (",
	}
	fromLog := c.migrate(t.Context(), prebuilt, "unused", "lk3 lk1", 0, append(kept, "using the log of lk1")...)
	fromSnapshot := c.migrate(t.Context(), buildReader, "new1", "lk3 lk2", 0, append(kept, "using the log of lk2")...)
	if id := regexp.MustCompile(`cluster ID \w{32}`); id.FindString(fromLog) == id.FindString(fromSnapshot) {
		t.Errorf("the cluster ID is not new:\n%s", fromSnapshot)
	}
	c.migrate(t.Context(), prebuilt, "new1", "lk1 lk2", 1, "exists")

	c.server("new", "lk2", "new2")
	c.server("new", "lk3", "new3")
	first := c.server("new", "lk1", "new1")
	c.awaitTool("new", `(?s)lk1 .*lk2 [^\n]* standby .*lk3 [^\n]* standby `, "status")
	c.awaitOutput(first, `level raised.* cluster_level=6`)
	c.awaitOutput(holder, "ended: .*expired.* logout: .*expired")
	checkClientReleases(c)

	// The others must have the state too.
	first.End(syscall.SIGTERM)
	checkServed(c, lastToken)
	if after := c.fingerprint("lk1", "lk2", "lk3"); after != before {
		t.Errorf("the old directories were\n%s\nand are\n%s", before, after)
	}
}

// writeOldDirectories returns an old client that still runs, and the highest token.
func writeOldDirectories(c *cluster) (holder *proctest.Command, lastToken uint64) {
	lk1, lk2, lk3 := c.server("old", "lk1", "lk1"), c.server("snapshots", "lk2", "lk2", "--log-store", "bolt"), c.server("old", "lk3", "lk3")
	c.awaitTool("old", `(?s)(standby +\d+ +yes .*){2}`, "status")
	lk3.End(syscall.SIGTERM)
	c.oldClient("failed")
	c.oldClient("mounter")
	proctest.Eventually(c.t, func() string {
		if found, _ := filepath.Glob(c.path("lk2/snapshots/*[0-9]")); len(found) == 0 {
			return "lk2 has no snapshot"
		}
		return ""
	})
	holder, lastToken = c.oldClient("holder")
	c.awaitTool("old", "", "expire", "failed", "--reason", "it hangs")

	c.migrate(c.t.Context(), prebuilt, "new1", "lk1 lk3", 1, "lk1 is locked")
	c.must(copyTree(c.path("lk1"), c.path("copy")))
	c.migrate(c.t.Context(), prebuilt, "new1", "copy lk3", 1, "lock server lk1 is running")
	lk1.End(syscall.SIGKILL)
	lk2.End(syscall.SIGKILL)
	return holder, lastToken
}

func rejectBadInput(c *cluster) {
	// Another cluster with the same names.
	other := newCluster(c.t)
	a, b := other.server("old", "lk1", "lk1"), other.server("old", "lk2", "lk2")
	other.awaitTool("old", "master", "status")
	a.End(syscall.SIGKILL)
	b.End(syscall.SIGKILL)
	c.must(os.Symlink(other.path("lk2"), c.path("other")))

	c.must(copyTree(c.path("lk2"), c.path("damaged")))
	snapshots, _ := filepath.Glob(c.path("damaged/snapshots/*/state.bin"))
	for _, file := range snapshots {
		c.must(os.Truncate(file, 100))
	}
	ctx := c.t.Context()
	c.migrate(ctx, prebuilt, "new1", "lk1", 1, "no majority")
	c.migrate(ctx, prebuilt, "new1", "lk1 lk1", 1, "given twice")
	c.migrate(ctx, prebuilt, "new1", "lk1 copy", 1, "both belong to server lk1")
	c.migrate(ctx, prebuilt, "new1", "lk1 other", 1, "different clusters")
	c.migrate(ctx, prebuilt, "new1", "lk1 damaged", 1, "damaged cannot be read", "snapshot")
	c.migrate(ctx, prebuilt, "new1", "lk1 .", 1, "not a data directory of a build before 0.1.0")
	c.migrate(ctx, prebuilt, "lk2/new", "lk1 lk2", 1, "inside the old directory")
	if left, _ := filepath.Glob(c.path("*new1*")); len(left) > 0 {
		c.t.Errorf("failed runs have left %v", left)
	}
}

// checkServed checks the state through a client of today, and that a fence or an acknowledgement releases a node's locks.
func checkServed(c *cluster, lastToken uint64) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*proctest.Deadline)
	defer cancel()
	node := c.dial(ctx, "reader", "first")
	app, err := node.Join(ctx, "app", client.JoinOptions{})
	c.must(err)
	fs, err := node.Join(ctx, "fs", client.JoinOptions{})
	c.must(err)
	retained := func(space *client.Lockspace, names ...string) {
		c.t.Helper()
		for _, name := range names {
			if _, err := space.TryLock(ctx, name, client.PR); !errors.Is(err, client.ErrTryFailed) {
				c.t.Fatalf("%s is not retained: %v", name, err)
			}
		}
	}
	granted := func(space *client.Lockspace, name string, status client.Status) *client.Lock {
		c.t.Helper()
		l, err := space.Lock(ctx, name, client.PR, client.Value)
		c.must(err)
		if l.Token() <= lastToken || l.Status() != status {
			c.t.Errorf("%s has token %d after %d, and status %v, want %v", name, l.Token(), lastToken, l.Status(), status)
		}
		lastToken = l.Token()
		return l
	}

	retained(app, "failed", "holder", "mounter", "writing", "key")
	if value := granted(app, "value", 0).Value(); string(value) != "hello" {
		c.t.Errorf("the value block is %q", value)
	}
	_, err = app.Lock(ctx, "writing", client.NL) // keeps the value block
	c.must(err)
	checkRanges(ctx, c, app)

	if _, err := app.Gulm().State(ctx, "key", 1, client.CW, client.GulmTry); !errors.Is(err, client.ErrTryFailed) {
		c.t.Errorf("Deferred beside a retained part: %v", err)
	}

	_, err = app.Lock(ctx, "failed", client.NL) // keeps the status of a block whose first write may be lost
	c.must(err)
	c.write("works", "")
	granted(app, "failed", client.ValueNotValid)
	retained(app, "holder", "mounter")

	c.awaitTool("new", "", "ack", "holder", "--yes")
	granted(app, "holder", 0)
	granted(app, "key", 0)
	if value := granted(app, "writing", client.ValueNotValid).Value(); string(value) != "hello" {
		c.t.Errorf("the value block of the failed writer is %q", value)
	}
	retained(app, "mounter")

	// The old release recorded no hardware, so another boot may be a copy.
	briefly, stop := context.WithTimeout(ctx, 3*time.Second)
	defer stop()
	if _, err := client.Dial(briefly, c.config("mounter", "second")); err == nil || !strings.Contains(err.Error(), "not fenced yet") {
		c.t.Fatalf("the login of another boot: %v", err)
	}
	retained(app, "mounter")

	c.awaitTool("new", "", "ack", "mounter", "--yes")
	c.dial(ctx, "mounter", "second")
	granted(app, "mounter", 0)
	c.awaitTool("new", "0 .*mounter", "journals")
	mount, err := fs.Mount(ctx, client.MountOptions{Journals: 2, OnRecover: func(context.Context, client.Recovery) error { return nil }})
	c.must(err)
	retained(fs, "inode")
	c.must(mount.OthersMayMount(ctx))
	granted(fs, "inode", 0)
}

func checkRanges(ctx context.Context, c *cluster, app *client.Lockspace) {
	for offset, want := range map[uint64]error{19: client.ErrTryFailed, 20: nil} {
		if _, err := app.TryRangeLock(ctx, "file", client.Range{Start: offset, End: offset, Kind: client.RangeRead}); !errors.Is(err, want) {
			c.t.Errorf("byte %d of the file: %v, want %v", offset, err, want)
		}
		if _, err := app.TryRangeLock(ctx, ranges.Parts("key"), client.Range{Start: offset, End: offset, Kind: client.RangeRead}); !errors.Is(err, want) {
			c.t.Errorf("byte %d of the key: %v, want %v", offset, err, want)
		}
		c.must(app.RangeUnlock(ctx, ranges.Parts("key"), client.Range{Start: offset, End: offset}))
	}
}
