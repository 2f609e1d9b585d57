package central

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"lock_gulmd/client"
)

func TestPresent_ReachesTheNextProcess(t *testing.T) {
	dir := t.TempDir()
	open := func(want map[uint32]presence) present {
		t.Helper()
		p, former, err := openPresent(dir, 1)
		if err != nil || !reflect.DeepEqual(former, want) {
			t.Fatalf("found %v, %v; want %v", former, err, want)
		}
		t.Cleanup(func() { _, _ = p.file.Close(), p.grants.Close() })
		return p
	}
	p, want := open(nil), writeGrant{sum: 1, number: 2, mode: client.EX, current: true, invalid: true, term: 3}
	if err := errors.Join(p.set(5, writes), p.set(1<<20, there), p.setGrant(5, want)); err != nil {
		t.Fatal(err)
	}
	p = open(map[uint32]presence{5: writes, 1 << 20: there})
	if got, err := p.grant(5); err != nil || got != want {
		t.Errorf("grant %+v, %v; want %+v", got, err, want)
	}
	if _, err := p.grant(4); !errors.Is(err, errNoGrant) {
		t.Errorf("unwritten grant: %v", err)
	}
	if err := p.remove(); err != nil {
		t.Fatal(err)
	}
	if p.set(5, there) == nil || p.setGrant(5, want) == nil {
		t.Error("a failed write is not reported")
	}
	open(nil)
}

func TestOpen_KeepsLockspacesApart(t *testing.T) {
	m := New(Config{Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
	defer m.Close()
	numbers := map[uint64]bool{}
	for id := range uint32(2) {
		m.keepMissed(id, message{kind: convert, sent: 7, granted: int32(client.EX)})
		s, err := m.Open("a", id)
		if err != nil {
			t.Fatal(err)
		}
		if m.missedWrite(id, 7) != nil {
			t.Error("a new lockspace has the write of an earlier one")
		}
		numbers[s.ofServers(7)] = true
		s.Close()
	}
	if len(numbers) != 2 {
		t.Error("locks of two lockspaces share a number")
	}
	if err := os.Mkdir(filepath.Join(m.cfg.Dir, "dlm-00000003"), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := m.Open("a", 3); err == nil {
		t.Error("opened with an unreadable list of locks")
	}
}

func TestSpace_PassesToTheNextProcess(t *testing.T) {
	dir := t.TempDir()
	for _, restarted := range []bool{false, true} {
		m := New(Config{Dir: dir, Log: slog.New(slog.DiscardHandler)})
		s, err := m.Open("a", 1)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.Close)
		s.locks = struct{ Locks }{}
		if s.HasFormer() != restarted || s.isOver() {
			t.Errorf("restarted %v: has former locks %v, over %v", restarted, s.HasFormer(), s.isOver())
		}
		if m.Close(); !s.isOver() {
			t.Error("results still count after Close")
		}
	}
}
