package rundir

import "os"

// ReplaceFile replaces a file as a whole.
func ReplaceFile(path string, data []byte) error {
	if err := os.WriteFile(path+".new", data, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
