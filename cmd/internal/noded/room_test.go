package noded

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// The story "rented" of procedures.sh compares these limits with what real jobs need.
func TestCheckRoom(t *testing.T) {
	for _, c := range []struct {
		fs   unix.Statfs_t
		want string
	}{
		{unix.Statfs_t{}, "<nil>"},
		{unix.Statfs_t{Blocks: 99, Bavail: jobBlocks, Files: 99, Ffree: jobInodes}, "<nil>"},
		{unix.Statfs_t{Blocks: 99, Bavail: jobBlocks - 1}, "is full"},
		{unix.Statfs_t{Files: 99, Ffree: jobInodes - 1}, "out of inodes"},
		{unix.Statfs_t{Flags: unix.ST_RDONLY}, "read-only"},
	} {
		if got := fmt.Sprint(checkRoom(&c.fs)); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s, want %s", c.fs, got, c.want)
		}
	}
}
