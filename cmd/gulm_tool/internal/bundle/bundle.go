// Package bundle is the format of the file that carries one machine's configuration and credentials from the
// operator's directory to "gulm_tool join": an uncompressed tar archive of regular files, the first of which is a
// manifest with the checksums of the others. A bundle is neither signed nor encrypted.
package bundle

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"

	"lock_gulmd/ccs"
)

const (
	// Suffix follows the machine's name in the name of the file.
	Suffix = ".bundle"
	// MaxSize is the limit in bytes: the three .ccs files at their largest, and as much again as one of them.
	MaxSize = 16 << 20

	// CAFile is in every bundle. Files have the names that they get in /etc/gulm.
	CAFile = "ca.pem"
	// NodeSettings is in the bundles of nodes.
	NodeSettings = "gulm_noded.toml"
	// KeyFile, in the bundles of lock servers, has the keys that seal fence passwords. Only the lock server may read it.
	KeyFile = ccs.KeyFile
	// MarkFile is in the bundles of lock servers once the cluster has run. It keeps them from bootstrapping another one.
	MarkFile = ccs.MarkFile
	// MarkText is its content.
	MarkText = "# This cluster has run. Lock servers that have this file do not bootstrap by themselves.\n"

	manifestFile = "manifest.json"
	format       = 1
	blockSize    = 512
)

// allowed has all names that a bundle may contain.
var allowed = []string{
	CAFile, ccs.ClusterFile, ccs.NodesFile, ccs.FenceFile, "server.pem", "server.key", NodeSettings, "node.pem", "node.key",
}

// inline are further files, which travel in the manifest: earlier releases reject an archive with other names.
var inline = []string{KeyFile, MarkFile}

var errTruncated = errors.New("it is truncated")

// Bundle is what one machine gets.
type Bundle struct {
	Cluster string `json:"cluster"`
	Machine string `json:"machine"`
	// Addresses are the machine's in nodes.ccs; none if the configuration was not at hand.
	Addresses []netip.Addr `json:"addresses"`
	// Revision is zero in bundles of releases before 0.3.0.
	Revision Revision `json:"revision,omitzero"`
	// NeedsPhysical is fence.Plan.NeedsPhysical of the machine.
	NeedsPhysical bool `json:"needs_physical,omitzero"`
	// Files has the content of each file by its name.
	Files map[string][]byte `json:"-"`
}

type manifest struct {
	Format int `json:"format"`
	Bundle
	SHA256 map[string]string `json:"sha256"`
	Inline map[string][]byte `json:"inline,omitempty"`
}

func checksums(files map[string][]byte) map[string]string {
	sums := map[string]string{}
	for name, data := range files {
		sums[name] = fmt.Sprintf("%x", sha256.Sum256(data))
	}
	return sums
}

// Encode returns the archive. Equal bundles give equal bytes.
func (b *Bundle) Encode() ([]byte, error) {
	m := manifest{Format: format, Bundle: *b, SHA256: checksums(b.Files), Inline: maps.Clone(b.Files)}
	maps.DeleteFunc(m.Inline, func(name string, _ []byte) bool { return !slices.Contains(inline, name) })
	head, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	add := func(name string, data []byte) error {
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(data))}); err != nil {
			return err
		}
		_, err := w.Write(data)
		return err
	}
	err = add(manifestFile, append(head, '\n'))
	for _, name := range slices.Sorted(maps.Keys(b.Files)) {
		if !slices.Contains(inline, name) {
			err = errors.Join(err, add(name, b.Files[name]))
		}
	}
	if err := errors.Join(err, w.Close()); err != nil {
		return nil, err
	}
	if out.Len() > MaxSize {
		return nil, fmt.Errorf("the bundle of %s would be larger than %d MiB", b.Machine, MaxSize>>20)
	}
	return out.Bytes(), nil
}

// Decode reads an archive, and checks that it is complete and has only the files of a bundle. The error is a clause
// about "it".
func Decode(data []byte) (*Bundle, error) {
	switch {
	case len(data) == 0:
		return nil, errors.New("it is empty")
	case len(data) > MaxSize:
		return nil, fmt.Errorf("it is larger than %d MiB", MaxSize>>20)
	}
	files, err := unpack(data)
	if err != nil {
		return nil, err
	}
	var m manifest
	if err := json.Unmarshal(files[manifestFile], &m); err != nil || m.Format == 0 {
		return nil, fmt.Errorf("its %s is missing or damaged", manifestFile)
	}
	if m.Format != format {
		return nil, fmt.Errorf("it has format %d, which needs a newer gulm_tool", m.Format)
	}
	delete(files, manifestFile)
	for _, name := range inline {
		if data, ok := m.Inline[name]; ok {
			files[name] = data
		}
	}
	sums := checksums(files)
	for _, name := range slices.Concat(allowed, inline) {
		if sums[name] != m.SHA256[name] {
			return nil, fmt.Errorf("its %s is missing or damaged", name)
		}
	}
	m.Files = files
	return &m.Bundle, nil
}

// unpack returns the files of an archive.
func unpack(data []byte) (map[string][]byte, error) {
	files := map[string][]byte{}
	rest := bytes.NewReader(data)
	r := tar.NewReader(rest)
	for {
		end := (len(data) - rest.Len() + blockSize - 1) / blockSize * blockSize
		h, err := r.Next()
		switch {
		case errors.Is(err, io.EOF):
			return files, checkEnd(data[min(end, len(data)):])
		case err != nil && end == 0 && !bytes.HasPrefix(data, []byte(manifestFile)):
			return nil, errors.New("it is not a bundle")
		case errors.Is(err, io.ErrUnexpectedEOF):
			return nil, errTruncated
		case err != nil:
			return nil, errors.New("it is damaged")
		case h.Name != manifestFile && !slices.Contains(allowed, h.Name):
			return nil, fmt.Errorf("it has the unexpected path %.100q", h.Name)
		case h.Typeflag != tar.TypeReg || len(h.PAXRecords) > 0 && h.Size > int64(rest.Len()): // a sparse file is larger than its archive
			return nil, fmt.Errorf("its %s is not a regular file", h.Name)
		case files[h.Name] != nil:
			return nil, fmt.Errorf("it has %s twice", h.Name)
		}
		if files[h.Name], err = io.ReadAll(r); err != nil {
			return nil, errTruncated
		}
	}
}

// checkEnd checks what follows the last file. Package tar accepts an archive without its end marker.
func checkEnd(rest []byte) error {
	switch {
	case len(rest) < 2*blockSize:
		return errTruncated
	case len(bytes.Trim(rest, "\x00")) > 0:
		return errors.New("it has data after its end")
	}
	return nil
}
