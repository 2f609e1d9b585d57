package lockserver

import (
	"fmt"
	"os"
	"path/filepath"

	"lock_gulmd/ccs"
	"lock_gulmd/server"
)

// fileReader reads the configuration files again when they have changed.
type fileReader struct {
	dir, dataDir string
	stamp        string // of the files that were read last
	config       *ccs.Config
	err          error
}

// read returns what the files say, or the same as before if they have not changed.
func (r *fileReader) read() (*ccs.Config, error) {
	stamp := ""
	for _, path := range []string{
		filepath.Join(r.dir, ccs.ClusterFile), filepath.Join(r.dir, ccs.NodesFile), filepath.Join(r.dir, ccs.FenceFile),
		filepath.Join(r.dataDir, server.KeyFile), filepath.Join(r.dir, ccs.KeyFile), // open the secrets in them
	} {
		if info, err := os.Stat(path); err == nil {
			stamp += fmt.Sprintln(info.Size(), info.ModTime().UnixNano())
		} else {
			stamp += err.Error()
		}
	}
	if stamp != r.stamp || r.err != nil {
		r.stamp = stamp
		r.config, r.err = server.ReadFiles(r.dir, r.dataDir)
	}
	return r.config, r.err
}

// isMarked reports whether the files in dir were made after the cluster had run.
func isMarked(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, ccs.MarkFile))
	return err == nil
}
