package names

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestStandsFor(t *testing.T) {
	for name, want := range map[string]struct {
		text  string
		inode uint64
	}{
		"       2            1234":        {"inode 4660", 4660},
		"       5            1234":        {"inode 4660, open", 4660},
		"       3              11":        {"resource group 17", 0},
		"       1               2":        {"freeze", 0},
		"       9               1":        {"journal 1", 0},
		"       x            1234":        {"", 0},
		"M0000000000000000000205edf8b1c0": {"inode 517", 517},
		"O0000000000000000000205edf8b1c0": {"inode 517, open", 517},
		"S000000000000000000000200000000": {"super block", 0},
		"X0000000000000000000205edf8b1c0": {"", 0},
		"N0000000000000005\x00\x00\x00\x00\x00\x00\x00\x02\x05\x00\x00\x00\x00\x00": {"inode 517, names", 517},
		"GLLK": {"global lock of LVM", 0}, "message": {"", 0}, "": {"", 0},
	} {
		if text, inode := StandsFor([]byte(name)); text != want.text || inode != want.inode {
			t.Errorf("%q stands for %q, inode %d; want %q, %d", name, text, inode, want.text, want.inode)
		}
	}
}

func TestKernel(t *testing.T) {
	if name, ok := InKernel(KernelLockspace("data")); name != "data" || !ok {
		t.Errorf("lockspace data of the kernel: %q, %v", name, ok)
	}
	if _, ok := InKernel("jobs"); ok {
		t.Error("jobs stands for a lockspace of the kernel")
	}
}

// TestLockspace_LongNames: the kernel's names have up to 64 bytes, and so have those of the lock servers.
func TestLockspace_LongNames(t *testing.T) {
	fits := strings.Repeat("x", 60)
	if got := KernelLockspace(fits); got != "dlm:"+fits {
		t.Errorf("a name of 60 bytes has changed: %q", got)
	}
	// All versions must agree on it.
	if got, want := KernelLockspace(fits+"y"), "dlm:xxxxxxxxxxxxxxxxxxxxxxxxxxx/cc4a36e10cec21821de3da37e0413c74"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	seen := map[string]bool{}
	for _, name := range []string{fits + "y", fits + "z", fits + "yyyy", fits + "yyyz", strings.Repeat("ü", 32)} {
		got := KernelLockspace(name)
		if _, ok := InKernel(got); !ok || len(got) > 64 || seen[got] || !utf8.ValidString(got) {
			t.Errorf("%q becomes %q", name, got)
		}
		seen[got] = true
	}
}

func TestMarkSpectator(t *testing.T) {
	if got := MarkSpectator("GFS2 /srv"); got != "spectator GFS2 /srv" {
		t.Errorf("got %q", got)
	}
	for reported, want := range map[string]bool{"spectator GFS2 /srv": true, "GFS2 /srv": false} {
		if use, spectator := CutSpectator(reported); use != "GFS2 /srv" || spectator != want {
			t.Errorf("CutSpectator(%q) = %q, %v", reported, use, spectator)
		}
	}
}
