package devcluster

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"lock_gulmd/proto/gulmerr"
)

// claimed opens a directory, claims it and closes it again.
func claimed(t *testing.T, path string, want shape) (shape, error) {
	t.Helper()
	d, err := openDirectory(t.Context(), path)
	if err != nil {
		return shape{}, err
	}
	m, err := d.claim(want)
	return m.shape, errors.Join(err, d.close())
}

func TestDirectory_KeepsItsShape(t *testing.T) {
	path, first := t.TempDir(), shape{Servers: 3, Nodes: 2}
	for _, want := range []shape{first, {}, {Nodes: 2}} {
		if got, err := claimed(t, path, want); got != first || err != nil {
			t.Errorf("%+v gives %+v, %v", want, got, err)
		}
	}
	if _, err := claimed(t, path, shape{Servers: 1}); err == nil || !strings.Contains(err.Error(), "--servers 3 --nodes 2") {
		t.Errorf("another shape: %v", err)
	}
}

func TestDirectory_LeavesOtherFilesAlone(t *testing.T) {
	path := t.TempDir()
	own := filepath.Join(path, "bin")
	if err := os.Mkdir(own, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := claimed(t, path, shape{}); !errors.Is(err, gulmerr.ErrInvalid) {
		t.Errorf("a directory with other files: %v", err)
	}
	if _, err := os.Stat(own); err != nil {
		t.Error(err)
	}
}

func TestDirectory_HasOneClusterAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, err := openDirectory(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := claimed(t, d.path, shape{}); !errors.Is(err, gulmerr.ErrInUse) {
			t.Errorf("a second cluster: %v", err)
		}
		if err := d.close(); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(d.path); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the temporary directory stays: %v", err)
		}
	})
}
