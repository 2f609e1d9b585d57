package cert

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/host"
)

const (
	// markText begins the mark. In the operator's directory the cluster IDs follow, one on each line.
	markText = bundle.MarkText
	// markWait is how long a command waits for another one before it leaves the marking to the next.
	markWait = 2 * time.Second
)

var clusterIDLine = regexp.MustCompile(`(?m)^[0-9a-f]{32}$`)

// Clusters returns the IDs that the cluster is known to have had, that of the last contact first.
func Clusters(dir string) []string {
	text, _ := host.ReadText(filepath.Join(dir, ccs.MarkFile), host.MaxText) // none is known then
	return clusterIDLine.FindAllString(strings.Join(strings.Fields(string(text)), "\n"), -1)
}

// createKey gives a new directory the key with which its cluster will seal fence passwords.
func createKey(dir string) error {
	key := make([]byte, ccs.KeySize)
	_, _ = rand.Read(key) // never fails
	return tool.WriteFile(filepath.Join(dir, ccs.KeyFile), key, tool.SecretMode)
}

// Mark records in the operator's directory and its bundles that the cluster has run, with its ID and key unless these are
// empty. If all that is recorded already, it only reads.
func Mark(dir, id string, key []byte) error {
	outdated := errors.New("outdated")
	if err := mark(dir, id, key, func(string, []byte) error { return outdated }); !errors.Is(err, outdated) {
		return err
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	// The lock of LockDirectory, with a limit: "status" must not hang behind a stopped command.
	for begin := time.Now(); syscall.Flock(int(d.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil; time.Sleep(markWait / 100) {
		if time.Since(begin) > markWait {
			return fmt.Errorf("another command has locked %s", dir)
		}
	}
	var owner syscall.Stat_t
	if err := syscall.Fstat(int(d.Fd()), &owner); err != nil {
		return err
	}
	return mark(dir, id, key, func(path string, data []byte) error {
		if err := tool.WriteFile(path, data, tool.SecretMode); err != nil || os.Geteuid() != 0 || owner.Uid == 0 {
			return err
		}
		return os.Lchown(path, int(owner.Uid), int(owner.Gid)) // "sudo gulm_tool status" must not lock the operator out
	})
}

// mark calls write for each file that has to change.
func mark(dir, id string, key []byte, write func(path string, data []byte) error) error {
	ids := Clusters(dir)
	if clusterIDLine.MatchString(id) {
		ids = slices.Insert(slices.DeleteFunc(ids, func(x string) bool { return x == id }), 0, id)
	}
	path, text := filepath.Join(dir, ccs.MarkFile), markText+strings.Join(append(ids, ""), "\n")
	if old, _ := host.ReadFile(path, host.MaxText); string(old) != text {
		if err := write(path, []byte(text)); err != nil {
			return err
		}
	}
	if len(key) == ccs.KeySize {
		keys, err := ccs.ReadKeys(dir)
		if err == nil && ccs.FindKey(keys, ccs.KeyID(key)) == nil { // earlier keys stay, for earlier backups
			err = write(filepath.Join(dir, ccs.KeyFile), bytes.Join(append(keys, key), nil))
		}
		if err != nil {
			return err
		}
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), bundle.Suffix) {
			err = errors.Join(err, markBundle(filepath.Join(dir, e.Name()), write))
		}
	}
	return err
}

// markBundle changes nothing else in a bundle, since the directory may have edits that are not meant for it yet.
func markBundle(path string, write func(path string, data []byte) error) error {
	data, err := host.ReadFile(path, bundle.MaxSize)
	if err != nil {
		return err
	}
	b, damaged := bundle.Decode(data)
	if damaged != nil {
		return nil // join rejects it
	}
	before := maps.Clone(b.Files)
	if err := addMark(filepath.Dir(path), b); err != nil || maps.EqualFunc(before, b.Files, bytes.Equal) {
		return err
	}
	if data, err = b.Encode(); err != nil {
		return err
	}
	return write(path, data)
}

// addMark gives the bundle of a lock server the directory's mark and its keys for fence passwords. Files that name a version
// came from the running cluster, also if an earlier release wrote them and left no mark.
func addMark(dir string, b *bundle.Bundle) error {
	if b.Files["server.pem"] == nil {
		return nil
	}
	if _, err := os.Lstat(filepath.Join(dir, ccs.MarkFile)); err == nil || (ccs.Source{Cluster: b.Files[ccs.ClusterFile]}).Version() > 0 {
		b.Files[bundle.MarkFile] = []byte(markText)
	}
	if b.Files[ccs.FenceFile] == nil { // not for a server that was removed
		return nil
	}
	keys, err := host.ReadFile(filepath.Join(dir, ccs.KeyFile), host.MaxPEM)
	if len(keys) > 0 {
		b.Files[bundle.KeyFile] = keys
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
