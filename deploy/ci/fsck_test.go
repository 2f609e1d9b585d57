package ci

import (
	"strings"
	"testing"
)

// leakReport is from fsck.gfs2 -n, after a node crashed while it created a file.
const leakReport = `Initializing fsck
Starting pass1
Found invalid inode at block 16683 (0x412b)
Block 16683 (0x412b) was 'inode', should be free.
The bitmap inconsistency was ignored.
Reconciling bitmaps.
Block 16683 (0x412b) bitmap says 3 (inode) but FSCK saw 0 (free)
Bitmap at block 16683 (0x412b) left inconsistent
RG #6188 (0x182c) Inode count inconsistent: is 6018 should be 6017
Resource group counts left inconsistent
pass1 completed in 1.046s
The statfs file is wrong:

Current statfs values:
dinodes: 6186 (0x182a)

Calculated statfs values:
dinodes: 6185 (0x1829)
The statfs file was not fixed.
fsck.gfs2 complete
`

func TestKernelFsck_AcceptsOnlyLeakedBlocks(t *testing.T) {
	const (
		script   = "deploy/ci/kernel/users.sh"
		progress = "\r6 percent complete.\r" // printed once a second, without a newline
	)
	for _, test := range []struct {
		name, from, to string
		pass           bool
	}{
		{"leak", "", "", true},
		{"leak after progress", "Found", progress + "Found", true},
		{"other block", "Bitmap at block 16683", "Bitmap at block 16684", false},
		{"other fault after progress", "Reconciling", progress + "Found duplicate block\nReconciling", false},
		{"wrong count", "dinodes: 6186", "dinodes: 6187", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := newRepository(t)
			r.borrow(script)
			r.write("report", strings.Replace(leakReport, test.from, test.to, 1))
			if out, err := r.run("bash", "-c", ". "+script+" && only_leaks report ''"); (err == nil) != test.pass {
				t.Errorf("error %v, want success: %t\n%s", err, test.pass, out)
			}
		})
	}
}
