package join

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/proto/host"
)

// recordFile, in /etc/gulm, has a record as JSON. Only root may read it: a checksum would let others guess passwords.
const recordFile = ".joined.json"

// record tells what join has written from local edits.
type record struct {
	Revision bundle.Revision `json:"revision"`
	// Written has, for each item, the checksums of the values that join may replace: two while it is being written, and none if
	// it has always been local. Items from releases before 0.3.0 are missing.
	Written map[string][]string `json:"written"`
	// Former are the cluster IDs that Revision has had. Their bundles are older, whenever they were written.
	Former []string `json:"former,omitempty"`
	// Pulled has the checksums of the files that "config pull" has written since.
	Pulled map[string]string `json:"pulled,omitempty"`
	// Updating are the units whose files join has begun to change, without having said whether they need a restart.
	Updating []string `json:"updating,omitempty"`
}

func checksum(value []byte) string { return checksumOfBytes(host.DecodeText(value)) }

func checksumOfBytes(value []byte) string {
	value, _ = ccs.CutVersion(value)
	return fmt.Sprintf("%x", sha256.Sum256(value))
}

// isRecorded reports whether a value has one of the checksums. Those of release 0.5.0 include a byte order mark.
func isRecorded(value []byte, checksums ...string) bool {
	return slices.Contains(checksums, checksum(value)) || slices.Contains(checksums, checksumOfBytes(value))
}

// readRecord returns the machine's record, or what its .ccs files tell if it has none.
func (h *localHost) readRecord() (r record, err error) {
	data, err := content(h.file(recordFile))
	if err != nil {
		return r, err
	}
	if json.Unmarshal(data, &r) == nil && r.Written != nil {
		return r, nil
	}
	if data != nil {
		h.warn("%s is damaged, and is ignored", h.file(recordFile))
	}
	installed := &bundle.Bundle{Files: map[string][]byte{}}
	for _, name := range ccsFiles {
		installed.Files[name], _ = content(h.file(name)) // reported if the bundle has that file
	}
	return record{Revision: installed.Order(), Written: map[string][]string{}}, nil
}

func (p *plan) writeRecord(t *transaction) error {
	data, err := json.MarshalIndent(p.record, "", "  ")
	if old, _ := content(p.file(recordFile)); err != nil || bytes.Equal(old, data) {
		return err
	}
	return t.put(p.file(recordFile), private(data))
}

// NotePull records that the .ccs files in dir are a version of the replicated configuration, and no local edits. It does nothing
// unless join keeps a record there.
func NotePull(dir string, version uint64) error {
	path := filepath.Join(dir, recordFile)
	if data, err := content(path); data == nil {
		return err
	}
	unlock, err := cert.LockDirectory(filepath.Join(dir, "..")) // as join does
	if err != nil {
		return err
	}
	defer unlock()
	var r record
	data, err := content(path)
	// A lower number is that of a rebuilt cluster, which the installed bundle must not replace.
	if err != nil || json.Unmarshal(data, &r) != nil || version < r.Revision.Version {
		return err
	}
	r.Pulled = map[string]string{}
	for _, name := range ccsFiles {
		if data, err = content(filepath.Join(dir, name)); err != nil {
			return err
		}
		r.Pulled[name] = checksum(data)
	}
	if data, err = json.MarshalIndent(r, "", "  "); err != nil {
		return err
	}
	return store(path, private(data))
}

// supersedesPull reports whether an item is as "config pull" has left it, and the bundle has at least that version.
func (p *plan) supersedesPull(it *item) bool {
	_, version := ccs.CutVersion(it.local)
	return isRecorded(it.stored, p.record.Pulled[it.name()]) && p.bundle.Order().Version >= version
}

func private(data []byte) *file { return &file{data: data, mode: 0o600, uid: -1, gid: -1} }

// predatesCredentials reports whether a file is unchanged since the credentials of a role were installed. Releases without a
// record wrote those last.
func (h *localHost) predatesCredentials(path string, r *role) bool {
	info, err := os.Stat(path)
	for _, suffix := range []string{".key", ".pem"} {
		if other, otherErr := os.Stat(h.file(r.name + suffix)); err != nil || otherErr != nil || info.ModTime().After(other.ModTime()) {
			return false
		}
	}
	return true
}
