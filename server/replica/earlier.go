package replica

import (
	"fmt"
	"os"
	"path/filepath"
)

// checkRelease rejects a data directory of release 2a4989d, the last one that kept term and vote in stable.bolt.
// It must come before any write: the directory is the input of the migration, and the way back.
func checkRelease(dir string) error {
	if _, err := os.Lstat(filepath.Join(dir, "stable.bolt")); err != nil {
		return nil // other errors are reported when the directory is opened
	}
	return fmt.Errorf("%s is a data directory of a build before 0.1.0 and was not changed: "+
		"stop all lock servers and convert it with gulm_migrate (deploy/tools/migrate); see deploy/docs/migrating.md", dir)
}
