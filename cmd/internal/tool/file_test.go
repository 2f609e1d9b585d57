package tool

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

func TestReplaceFile(t *testing.T) {
	for name, c := range map[string]struct {
		writeErr, fileErr, dirErr, want error
		content                         string
		syncs                           []string // each with the content of the target at that time
	}{
		"success":                    {content: "new", syncs: []string{"file old", "directory new"}},
		"write fails":                {writeErr: syscall.ENOSPC, want: syscall.ENOSPC, content: "old"},
		"file sync fails":            {fileErr: syscall.EIO, want: syscall.EIO, content: "old", syncs: []string{"file old"}},
		"directory sync fails":       {dirErr: syscall.EIO, want: syscall.EIO, content: "new", syncs: []string{"file old", "directory new"}},
		"directory sync unsupported": {dirErr: syscall.EINVAL, content: "new", syncs: []string{"file old", "directory new"}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, "f")
			if err := WriteFile(path, []byte("old"), PublicMode); err != nil {
				t.Fatal(err)
			}
			content := func() string {
				text, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				return string(text)
			}
			var syncs []string
			err := replaceFile(path, SecretMode, func(w io.Writer) error {
				_, err := io.WriteString(w, "new")
				return errors.Join(err, c.writeErr)
			}, func(f *os.File) error {
				if f.Name() == dir {
					syncs = append(syncs, "directory "+content())
					return c.dirErr
				}
				syncs = append(syncs, "file "+content())
				return c.fileErr
			})
			if !errors.Is(err, c.want) || content() != c.content || !slices.Equal(syncs, c.syncs) {
				t.Errorf("error %v, content %q, syncs %q", err, content(), syncs)
			}
			if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
				t.Errorf("the directory has %v, %v", left, err)
			}
		})
	}
}
