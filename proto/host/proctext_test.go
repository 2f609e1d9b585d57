package host

import (
	"slices"
	"testing"
)

func TestMounts(t *testing.T) {
	const text = `29 1 8:1 / / rw shared:1 master:2 - ext4 /dev/sda1 rw
too short
30 29 8:16 /a\011b /mnt/x\040-\040y\134040 rw - gfs2 /dev/my\040disk rw
31 29 0:5 / /cut rw - cgroup2
32 29 0:6 / /shorter`
	want := []Mount{
		{Device: "8:1", Root: "/", Point: "/", Type: "ext4", Source: "/dev/sda1"},
		{Device: "8:16", Root: "/a\tb", Point: `/mnt/x - y\040`, Type: "gfs2", Source: "/dev/my disk"},
		{Device: "0:5", Root: "/", Point: "/cut", Type: "cgroup2"},
		{Device: "0:6", Root: "/", Point: "/shorter"},
	}
	if got := Mounts(text); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStatFields(t *testing.T) {
	for text, want := range map[string][]string{
		"8 (sleep) S 1\n":     {"", "8", "sleep", "S", "1"},
		"8 (a) Z (b\nc)) R 1": {"", "8", "a) Z (b\nc)", "R", "1"},
		"8 () S":              {"", "8", "", "S"},
		"8 sleep S 1":         nil,
		"8 )( S 1":            nil,
		"":                    nil,
	} {
		if got := StatFields(text); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
