package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadFolder_RejectsAVersionThatIsTooLarge(t *testing.T) {
	for version, wantErr := range map[string]bool{"7": false, "99999999999999999999": true} {
		dir := t.TempDir()
		for _, file := range configFiles {
			text := "x {}\n# version " + version + " of the cluster's configuration\n"
			if err := os.WriteFile(filepath.Join(dir, file.name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		f, err := readFolder(dir)
		switch {
		case wantErr && (err == nil || !strings.Contains(err.Error(), "cluster.ccs: the version in its last line is too large")):
			t.Errorf("version %s: got %v", version, err)
		case !wantErr && (err != nil || f.version != 7):
			t.Errorf("version %s: got %+v, %v", version, f, err)
		}
	}
}
