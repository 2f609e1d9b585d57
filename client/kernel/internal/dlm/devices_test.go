package dlm

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// rootedKernel reads its files below a directory.
type rootedKernel struct {
	Linux
	root string
}

func (k rootedKernel) ReadFile(path string) (string, error) { return k.Linux.ReadFile(k.root + path) }

func (k rootedKernel) ReadDir(path string) ([]string, error) { return k.Linux.ReadDir(k.root + path) }

func TestDevices(t *testing.T) {
	root := t.TempDir()
	for file, text := range map[string]string{
		"proc/self/mountinfo":    "1 1 8:0 / /data rw - gfs2 /dev/sda rw\n2 1 8:96 / /lost rw - ocfs2 /dev/sdg rw",
		"sys/kernel/dlm/data/id": "", "sys/fs/gfs2/c:data/id": "8:0", "sys/fs/gfs2/sdf/id": "8:80",

		"sys/kernel/dlm/AB/id": "", "sys/fs/ocfs2/cluster_stack": "pcmk",
		"sys/fs/ocfs2/sdb/filecheck": "", "sys/class/block/sdb/dev": "8:16", "ocfs2-8:16": "AB",
		"sys/fs/ocfs2/sdc/filecheck": "", "sys/class/block/sdc/dev": "8:32", // not identified yet
		"sys/fs/ocfs2/sdd/filecheck": "", "sys/class/block/sdd/dev": "8:48", "ocfs2-8:48": "LOCAL",
		"sys/kernel/dlm/CD/id": "", "sys/fs/ocfs2/sdg/filecheck": "", "ocfs2-8:96": "CD", // its disk has disappeared

		"sys/kernel/dlm/lvm_a-b/id": "", "sys/kernel/dlm/lvm_global/id": "",
		"sys/block/dm-0/dev": "253:0", "sys/block/dm-0/dm/uuid": "LVM-1", "sys/block/dm-0/dm/name": "a--b-c--d",
		"sys/block/dm-1/dev": "253:1", "sys/block/dm-1/dm/uuid": "LVM-2", "sys/block/dm-1/dm/name": "a-b",

		"sys/kernel/dlm/1-2/id": "", "sys/block/md0/dev": "9:0", "sys/block/md0/md/uuid": "1-2",
		"sys/block/md1/dev": "9:1", "sys/block/md1/md/uuid": "3-4",
	} {
		path := filepath.Join(root, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := []Device{
		{"dlm:data", "8:0", true},
		{"dlm:AB", "8:16", false},
		{"", "8:32", false},
		{"dlm:CD", "8:96", true},
		{"dlm:lvm_a-b", "253:0", false},
		{"dlm:1-2", "9:0", false},
	}
	if got := Devices(rootedKernel{root: root}, root); !slices.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}
