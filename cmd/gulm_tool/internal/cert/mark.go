package cert

import (
	"errors"
	"io/fs"
	"path/filepath"

	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/proto/smallfile"
)

// addMark gives the bundle of a lock server the directory's mark and its keys for fence passwords.
func addMark(dir string, b *bundle.Bundle) error {
	if b.Files["server.pem"] == nil {
		return nil
	}
	for _, name := range []string{bundle.KeyFile, bundle.MarkFile} {
		data, err := smallfile.Read(filepath.Join(dir, name), smallfile.PEM)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		b.Files[name] = data
	}
	return nil
}
