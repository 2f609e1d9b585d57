package status

import (
	"math"
	"testing"

	"lock_gulmd/server/internal/replica"
)

func TestWaitForSpace(t *testing.T) {
	const many, needed, begin = math.MaxUint64, 32<<20 + 1, "free space on lock server lk2: /var/lib/gulm has "
	for space, want := range map[replica.Space]string{
		{}: "",
		{Level: replica.SpaceOK, Free: 1 << 40, Inodes: many}:                   "",
		{Level: replica.SpaceLow, Free: 700 << 20, Inodes: many}:                "disk_nearly_full " + begin + "700 MiB free",
		{Level: replica.SpaceLow, Free: 1 << 31, Inodes: 1}:                     "disk_nearly_full " + begin + "2048 MiB and 1 inode free",
		{Level: replica.SpaceFull, Inodes: many, Needed: needed}:                "disk_full " + begin + "0 MiB free, and is full until there are 33 MiB",
		{Level: replica.SpaceFull, Free: 1 << 31, Needed: needed}:               "disk_full " + begin + "2048 MiB and 0 inodes free, and is full until there are more inodes",
		{Level: replica.SpaceFull, Free: 1 << 31, Inodes: many, Needed: needed}: "disk_full " + begin + "2048 MiB free, but counts as full: check the disk quota of the server's user",
	} {
		peer := replica.PeerStatus{Name: "lk2", Dir: "/var/lib/gulm", Space: space}
		self := peer
		self.Self = true
		for _, s := range []replica.Status{
			{Server: "lk1", Peers: []replica.PeerStatus{peer}},
			{Server: "lk2", Dir: peer.Dir, Space: space, Peers: []replica.PeerStatus{self}},
		} {
			got := ""
			for _, w := range waitForSpace(s) {
				if got += w.GetKind() + " " + w.GetText(); w.GetServer() != "lk2" {
					t.Errorf("the record is about %q", w.GetServer())
				}
			}
			if got != want {
				t.Errorf("%s says %q, want %q", s.Server, got, want)
			}
		}
	}
}
