package programs

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

func TestAbandon_KeepsTheNewestWellFormedIDs(t *testing.T) {
	p := &Programs{}
	if p.abandon(make([]byte, 1<<20)); len(p.abandoned) > 0 {
		t.Error("a malformed ID is kept")
	}
	for i := range uint64(maxAbandoned + 1) {
		p.abandon(binary.BigEndian.AppendUint64(make([]byte, 8), i))
	}
	if len(p.abandoned) != maxAbandoned || p.abandoned[0] != "00000000000000000000000000000001" {
		t.Errorf("%d IDs are kept, from %s on", len(p.abandoned), p.abandoned[0])
	}
}

func TestForget_LeavesNoFileAndSparesANewLogin(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for _, lease := range []time.Duration{0, time.Minute} {
			a := d.loggedIn(client.ReleaseLocks, lease)
			r := d.recordOf(a)
			d.programs.forget(r)
			d.must(d.programs.update(r, func() {})) // by a pass that has listed it before
			if left, _ := filepath.Glob(filepath.Join(d.programs.dir, "*", "*"+r.LoginID)); len(left) > 0 {
				d.t.Errorf("lease %v: %q are left", lease, left)
			}
			d.must(d.tryLogin(a, &gulmv1.Program{LeaseMs: time.Minute.Milliseconds()}))
			if d.programs.forget(r); d.recordOf(a) == nil || !d.programs.jobs.Has(r.LoginID) {
				d.t.Error("the record or the claim of a new login is removed with the old one")
			}
		}
	})
}

// TestPrograms_FullRunDirectory: a program that cannot be recorded is told why, and can log in when there is space again.
func TestPrograms_FullRunDirectory(t *testing.T) {
	dir := t.TempDir()
	p, err := Open(dir, nil, realKernel{}, jobs.CgroupsOff, quiet)
	if err != nil {
		t.Fatal(err)
	}
	p.Close() // no program is watched
	if err := os.Symlink("/dev/full", filepath.Join(dir, RecordDir, "01.new")); err != nil {
		t.Fatal(err)
	}
	add := func() error {
		c := Caller{Process: proc.Process{PID: os.Getpid(), UID: os.Getuid()}}
		_, err := p.Add(c, &gulmv1.LoginRequest{LoginId: []byte{1}}, Request{}, DaemonSession{})
		return err
	}
	if err := add(); !errors.Is(err, gulmerr.ErrLimit) || !strings.Contains(err.Error(), dir) {
		t.Errorf("with a full directory: %v", err)
	}
	if err := add(); err != nil { // the failed attempt has removed its file, and with it the link
		t.Errorf("with free space: %v", err)
	}
}

// putFile creates an empty file and its directory.
func putFile(t *testing.T, elements ...string) {
	t.Helper()
	path := filepath.Join(elements...)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
}

// The daemon writes only to streams that this user could write to.
func TestOwnerOf_TrustsTheFile(t *testing.T) {
	dir := t.TempDir()
	putFile(t, dir, names.FamilyDir, "01")
	for login, want := range map[string]int{"01": os.Geteuid(), "02": 65534} {
		if got := (&Programs{dir: dir}).ownerOf(login); got != want {
			t.Errorf("%s: user %d, want %d", login, got, want)
		}
	}
}

func TestRemakeDir_RepairsTypeAndPermissions(t *testing.T) {
	dir := t.TempDir()
	putFile(t, dir, "file")
	for name, mode := range map[string]os.FileMode{"closed": 0, "intact": 0o750} {
		putFile(t, dir, name, "record")
		if err := os.Chmod(filepath.Join(dir, name), mode); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]os.FileMode{"file": 0o700, "closed": 0o700, "intact": 0o750} {
		path := filepath.Join(dir, name)
		if err := remakeDir(path, 0o700); err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want || !info.IsDir() {
			t.Errorf("%s becomes %v, %v", name, info, err)
		}
	}
}

// Without their records, all programs would be killed as damaged.
func TestOpen_FailsIfTheRecordsCannotBeListed(t *testing.T) {
	dir := t.TempDir()
	var usual syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &usual); err != nil {
		t.Fatal(err)
	}
	lowered := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: usual.Max})
	_, opened := Open(dir, nil, realKernel{}, jobs.CgroupsOff, quiet)
	if err := errors.Join(lowered, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &usual)); err != nil {
		t.Fatal(err)
	}
	if !errors.Is(opened, syscall.EMFILE) || !strings.Contains(opened.Error(), filepath.Join(dir, RecordDir)) {
		t.Errorf("opened with %v", opened)
	}
}
