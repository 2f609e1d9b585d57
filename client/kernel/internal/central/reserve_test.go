package central

import (
	"os"
	"path/filepath"
	"testing"
)

// The story "pressure" of deploy/ci/kernel.sh checks the real file.
func TestKeepReserve(t *testing.T) {
	for before, want := range map[string]struct {
		after          string
		raised, failed bool
	}{
		"2192\n":  {after: "16384", raised: true},
		"16384\n": {after: "16384\n"},
		"67584\n": {after: "67584\n"},
		"many\n":  {after: "many\n", failed: true},
	} {
		file := filepath.Join(t.TempDir(), "min_free_kbytes")
		if err := os.WriteFile(file, []byte(before), 0o600); err != nil {
			t.Fatal(err)
		}
		raised, err := KeepReserve(file)
		if after, _ := os.ReadFile(file); string(after) != want.after || raised != want.raised || (err != nil) != want.failed {
			t.Errorf("from %q: %q, raised %v, %v; want %+v", before, after, raised, err, want)
		}
	}
}
