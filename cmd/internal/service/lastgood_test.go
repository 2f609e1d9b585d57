package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/proto/identity"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newKeeper returns one for a node that trusts its own CA and the others.
func newKeeper(t *testing.T, own *testbed.CA, others ...*testbed.CA) (*Keeper[string], identity.Files) {
	files := testbed.TempFiles(t)
	testbed.WriteCertificate(t, files, own.Issue("gulm://test/node/n1"), append(others, own)...)
	source, err := identity.Open(files, nil)
	must(t, err)
	return &Keeper[string]{
		Dir: filepath.Join(t.TempDir(), "kept"), Record: Record[string]{Config: "/etc", Settings: "good"}, Certificates: source, KeyFile: files.Key,
		Show: func([]string) {}, Log: slog.New(slog.DiscardHandler),
	}, files
}

// load returns nil if there is no usable record.
func load(dir string) *Record[string] {
	r, _ := ReadRecord(dir, "")
	return r
}

func resume(t *testing.T, k *Keeper[string], files identity.Files) Certificates {
	t.Helper()
	c, err := load(k.Dir).PEM.Resume(files, func() (*identity.Source, error) { return identity.Open(files, nil) })
	must(t, err)
	must(t, os.Unsetenv(slowEnv))
	return c
}

func TestRecord_IsPrivate(t *testing.T) {
	k, _ := newKeeper(t, testbed.NewCA(t))
	k.save()
	if info, err := os.Stat(filepath.Join(k.Dir, recordFile)); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatal(info, err)
	}
	if r := load(k.Dir); r == nil || r.Settings != "good" || r.PEM == nil {
		t.Fatalf("%+v", r)
	}
	must(t, os.Chmod(k.Dir, 0o777))
	if load(k.Dir) != nil || k.Record.save(k.Dir) == nil {
		t.Error("a directory that others may write is used")
	}
}

func TestRecord_HasNoKeyFromAPipe(t *testing.T) {
	k, files := newKeeper(t, testbed.NewCA(t))
	k.KeyFile = files.Key + ".pipe"
	must(t, syscall.Mkfifo(k.KeyFile, 0o600))
	k.save()
	if r := load(k.Dir); r == nil || r.PEM != nil {
		t.Errorf("record: %v, or it has the key", r != nil)
	}
}

func TestRecord_FollowsOnlyUsableCertificates(t *testing.T) {
	ca := testbed.NewCA(t)
	k, files := newKeeper(t, ca)
	renewed := ca.Issue("gulm://test/node/n1")
	k.save()
	testbed.WriteCertificate(t, files, renewed, ca)
	k.save()
	testbed.WriteCertificate(t, files, testbed.NewCA(t).Issue("gulm://test/node/n1"), ca)
	k.save()
	must(t, os.Remove(files.Key))
	if !resume(t, k, files).Current().Pair.Leaf.Equal(renewed.Leaf) {
		t.Error("the record does not have the renewed certificate")
	}
}

func TestResume_KeepsNoTrustThatWasRemoved(t *testing.T) {
	own, former := testbed.NewCA(t), testbed.NewCA(t)
	k, files := newKeeper(t, own, former)
	k.save()
	must(t, errors.Join(os.Remove(files.Key), os.Remove(files.CA)))
	c := resume(t, k, files)
	if got := len(c.Current().CAs); got != 2 {
		t.Fatalf("without a CA file: %d CAs, want the two recorded ones", got)
	}

	peer := own.Issue("gulm://test/server/lk1")
	must(t, own.Revoke(peer.Leaf))
	testbed.WriteCA(t, files.CA, own)
	if c.Reload() == nil {
		t.Error("no error without a key")
	}
	if now := c.Current(); len(now.CAs) != 1 || !now.Revoked(peer.Leaf) {
		t.Errorf("%d CAs, revoked: %v", len(now.CAs), now.Revoked(peer.Leaf))
	}

	other := testbed.NewCA(t)
	testbed.WriteCA(t, files.CA, other)
	if _ = c.Reload(); !isSigned(c.Current()) {
		t.Error("a CA file that does not fit the certificate is used")
	}
	pair := other.Issue("gulm://test/node/n1")
	testbed.WriteCertificate(t, files, pair, other)
	if err := c.Reload(); err != nil || !c.Current().Pair.Leaf.Equal(pair.Leaf) {
		t.Errorf("valid files are not used: %v", err)
	}
}

func TestKeeper_RetriesAFailedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent := filepath.Join(t.TempDir(), "late")
		k := &Keeper[string]{Dir: filepath.Join(parent, "kept"), Record: Record[string]{Config: "/etc"}, Show: func([]string) {}, Log: slog.New(slog.DiscardHandler)}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		k.Start(ctx, nil)
		must(t, os.Mkdir(parent, 0o700))
		time.Sleep(2 * keepPeriod)
		if load(k.Dir) == nil {
			t.Fatal("no record")
		}
		k.Forget()
		time.Sleep(2 * keepPeriod)
		if _, err := os.Stat(k.Dir); err == nil {
			t.Error("the record is back")
		}
	})
}

func TestHome_LeadsToTheRunDirectory(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv("RUNTIME_DIRECTORY", "")
	usual := filepath.Join(t.TempDir(), "gulm")
	place := func(config, runDir string) Home { return Place{config, runDir, "/etc/gulm", usual}.Home() }
	if got := place("/etc/gulm", "").RunDir(); got != usual {
		t.Errorf("without a pointer: %q", got)
	}
	must(t, errors.Join(place("/etc/gulm", "").point("/a"), place("/other", "").point("/b"), place("/etc/gulm", "/c").point("/c")))
	for home, want := range map[Home]string{place("/etc/gulm", ""): "/a", place("/other", ""): "/b", place("/third", ""): "", place("/etc/gulm", "/c"): ""} {
		if got := home.RunDir(); got != want {
			t.Errorf("%+v leads to %q, want %q", home, got, want)
		}
	}
	t.Setenv("RUNTIME_DIRECTORY", usual)
	if got := place("/third", "/c").RunDir(); got != "/a" {
		t.Errorf("in the unit, after a change of its flags: %q", got)
	}
}

func TestUnapplied_OnlyWhileTheFilesDiffer(t *testing.T) {
	if Unapplied("", "a", "b") != nil || Unapplied("slow", "a", "a") != nil || len(Unapplied("slow", "a", "b")) != 1 {
		t.Error("want a fault only for a reason and a difference")
	}
}

func TestShorten_KeepsTheLine(t *testing.T) {
	got := Shorten([]string{"file: " + strings.Repeat("é", 300) + " (line 12)", "a\nb", "3", "4", "5"})
	if len(got) != maxFaults || len(got[0]) > maxFaultText || !strings.HasSuffix(got[0], "é... (line 12)") || got[1] != "a; b" {
		t.Errorf("%q", got)
	}
}

func TestKeeper_ChecksHealthyFilesAndOutlastsAHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent := filepath.Join(t.TempDir(), "late")
		var shown atomic.Value
		var checks atomic.Int32
		results := make(chan []string)
		defer close(results)
		k := &Keeper[string]{
			Dir: filepath.Join(parent, "kept"), Record: Record[string]{Config: "/etc"}, Log: slog.New(slog.DiscardHandler),
			CheckBoot: func() []string { checks.Add(1); return <-results }, Show: func(faults []string) { shown.Store(fmt.Sprint(faults)) },
		}
		want := func(text string, count int32) {
			t.Helper()
			synctest.Wait()
			if got := fmt.Sprint(shown.Load()); !strings.Contains(got, text) || checks.Load() != count {
				t.Errorf("%s after %d checks, want %s after %d", got, checks.Load(), text, count)
			}
		}
		k.Start(t.Context(), nil)
		time.Sleep(checkPeriod)
		want("[]", 1)
		results <- []string{"typo"}
		want("[typo]", 1)

		time.Sleep(5 * checkPeriod)
		want("cannot be read", 2)
		must(t, os.Mkdir(parent, 0o700))
		time.Sleep(2 * keepPeriod)
		if load(k.Dir) == nil {
			t.Error("the check keeps the record from being written")
		}
		results <- nil
		want("[]", 2)
	})
}
