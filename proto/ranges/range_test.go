//go:build e2e

package ranges_test

import (
	"testing"

	"lock_gulmd/proto/names"
	"lock_gulmd/proto/ranges"
)

func TestDelegable(t *testing.T) {
	const none = 0
	for name, want := range map[string]ranges.Inode{
		"       2           1021a": 0x1021a, "       5           1021a": 0x1021a, "       6               7": 7,
		"       3           1021a": none, "       9               1": none, "      12           1021a": none, "       2          1 021a": none,
		"       2                ": none, "       2      7fffffffff": ranges.InodeRanges*ranges.RangeInodes - 1, "       2      8000000000": none,
		"M000000000000000000020ecafe1234": 0x20e, "O000000000000000000020ecafe1234": 0x20e, "S000000000000000000000200000000": none,
		"M100000000000000000020ecafe1234": none, "N0000000000000041\x00\x00\x00\x00\x00\x00\x00\x02\x0e\x00\x00\x00\x00\x00": 0x20e,
		"Not a name of OCFS2 but as long": none, "VGLK": none, "": none,
	} {
		got, ok := ranges.Delegable(name)
		if fromBytes, _ := ranges.Delegable([]byte(name)); ok != (want != none) || ok && got != want || fromBytes != got {
			t.Errorf("%q: %#x, %v, want %#x", name, got, ok, want)
		}
		if _, inode := names.StandsFor([]byte(name)); ok && ranges.Inode(inode) != got {
			t.Errorf("%q stands for inode %#x, and is delegated as %#x", name, inode, got)
		}
	}
}

func TestDelegation(t *testing.T) {
	const longestOfKernel = 64
	name := ranges.InodeDelegation(3)
	if number, ok := ranges.Delegated([]byte(name)); !ok || number != 3 || len(name) <= longestOfKernel {
		t.Errorf("%q: %d, %v", name, number, ok)
	}
	if text, _ := names.StandsFor([]byte(name)); text != "delegation of inodes 1536 to 2047" {
		t.Error(text)
	}
	for _, other := range []string{"x" + name[1:], ranges.InodeDelegation(ranges.InodeRanges), name + " "} {
		if _, ok := ranges.Delegated([]byte(other)); ok {
			t.Errorf("%q is taken for a delegation", other)
		}
	}
}
