package main

import (
	"bytes"
	"context"
	"embed"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const (
	// release is the commit whose directories are migrated, and releaseModule the path of its module.
	release       = "2a4989dada15981a95b20138a8bd492fd7c74712"
	releaseModule = "lock_gulmd"
)

//go:embed reader
var readerFiles embed.FS

//go:embed unpack-release.sh
var unpackScript string

// buildReader is the builder of the command.
func buildReader(ctx context.Context, source, work string) (string, error) {
	tree := filepath.Join(work, "release")
	if err := unpackRelease(ctx, source, tree); err != nil {
		return "", err
	}
	return filepath.Join(work, "reader"), goBuild(ctx, tree, work, "./cmd/reader")
}

// unpackRelease writes the source of the release, with the reader, to the new directory tree.
func unpackRelease(ctx context.Context, source, tree string) error {
	// A subdirectory of the clone would limit the archive to itself.
	var root bytes.Buffer
	err := command(ctx, &root, "git", "-C", source, "rev-parse", "--show-toplevel")
	if err == nil {
		err = command(ctx, nil, "git", "-C", source, "cat-file", "-e", release)
	}
	if err != nil {
		return fmt.Errorf("commit %.7s cannot be read: name a git clone of lock_gulmd with --source, and run git fetch --unshallow in a shallow one: %w",
			release, err)
	}
	if err := command(ctx, nil, "sh", "-c", unpackScript, "sh", strings.TrimSuffix(root.String(), "\n"), release, tree); err != nil {
		return err
	}
	return errors.Join(
		addSource(readerFiles, "reader/replay.go.txt", filepath.Join(tree, "server/replica")),
		addSource(readerFiles, "reader/dump.go.txt", filepath.Join(tree, "server/state")),
		addSource(readerFiles, "reader/main.go.txt", filepath.Join(tree, "cmd/reader")),
	)
}

// addSource adds a Go file to a package of the release. Its imports say MODULE, so that module-path.sh leaves them alone.
func addSource(files fs.FS, name, dir string) error {
	text, err := fs.ReadFile(files, name)
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		return err
	}
	text = bytes.ReplaceAll(text, []byte(`"MODULE/`), []byte(`"`+releaseModule+"/"))
	return os.WriteFile(filepath.Join(dir, strings.TrimSuffix(filepath.Base(name), ".txt")), text, 0o600)
}

// goBuild builds commands of the module in tree into the directory bin.
func goBuild(ctx context.Context, tree, bin string, packages ...string) error {
	return command(ctx, nil, "go", append([]string{"build", "-C", tree, "-buildvcs=false", "-o", bin + "/"}, packages...)...)
}

// command runs a program. Its error has what the program wrote to standard error.
func command(ctx context.Context, stdout io.Writer, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	var stderr strings.Builder
	cmd.Stdout, cmd.Stderr, cmd.Env = stdout, &stderr, append(os.Environ(), "GOWORK=off")
	err := cmd.Run()
	if text := strings.TrimSpace(stderr.String()); err != nil && text != "" {
		return fmt.Errorf("%s: %s", filepath.Base(name), text)
	}
	return err
}

// readDisk runs the reader on a copy of an old directory: opening its stores writes to them.
func readDisk(ctx context.Context, reader, dir, work string) (*disk, error) {
	dump, err := os.CreateTemp(work, "dump")
	if err != nil {
		return nil, err
	}
	defer dump.Close()
	duplicate := dump.Name() + ".copy"
	defer os.RemoveAll(duplicate)
	if err := copyTree(dir, duplicate); err != nil {
		return nil, err
	}
	if err := command(ctx, dump, reader, duplicate); err != nil {
		cause, _, _ := strings.Cut(err.Error(), "; stop this server") // that advice is for a running cluster
		return nil, errors.New(strings.ReplaceAll(strings.TrimPrefix(cause, "reader: "), duplicate, dir))
	}
	d := &disk{dir: dir, dump: dump.Name()}
	return d, decodeFile(d.dump, d)
}

// state returns the state at the end of the disk's log.
func (d *disk) state() (*oldState, error) {
	old := &oldState{}
	return old, decodeFile(d.dump, &disk{}, old)
}

func decodeFile(path string, values ...any) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	in := gob.NewDecoder(f)
	for _, v := range values {
		if err := in.Decode(v); err != nil {
			return err
		}
	}
	return nil
}

// copyTree follows symbolic links, unlike os.CopyFS: a link in the copy would lead the reader to the original.
func copyTree(from, to string) error {
	info, err := os.Stat(from)
	switch {
	case err != nil:
		return err
	case info.Mode().IsRegular():
		return copyFile(from, to)
	case !info.IsDir() || info.Name() == "lost+found":
		return nil
	}
	entries, err := os.ReadDir(from)
	if err == nil {
		err = os.Mkdir(to, 0o700)
	}
	for i := 0; err == nil && i < len(entries); i++ {
		err = copyTree(filepath.Join(from, entries[i].Name()), filepath.Join(to, entries[i].Name()))
	}
	return err
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}
