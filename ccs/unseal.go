package ccs

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"lock_gulmd/proto/host"
)

// Optional files beside the three of the configuration.
const (
	// KeyFile has keys for [Seal], one after the other, the newest last.
	KeyFile = "config.key"
	// MarkFile exists once the cluster has run. Lock servers that have it do not bootstrap by themselves.
	MarkFile = "bootstrapped"
)

// ReadKeys returns the keys in the [KeyFile] of a directory, none if it has no such file.
func ReadKeys(dir string) ([][]byte, error) {
	path := filepath.Join(dir, KeyFile)
	data, err := host.ReadFile(path, host.MaxPEM)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case len(data)%KeySize != 0:
		return nil, fmt.Errorf("%s is damaged, it has %d bytes: restore or remove it", path, len(data))
	}
	return slices.Collect(slices.Chunk(data, KeySize)), nil
}

// KeyID names a key without revealing it.
func KeyID(key []byte) string {
	sum := sha256.Sum256(append([]byte("lock_gulmd configuration key "), key...))
	return hex.EncodeToString(sum[:8])
}

// FindKey returns the key with a [KeyID], nil if it is not among keys.
func FindKey(keys [][]byte, id string) []byte {
	if i := slices.IndexFunc(keys, func(key []byte) bool { return KeyID(key) == id }); i >= 0 {
		return keys[i]
	}
	return nil
}

// Unseal returns the texts with those secrets in plain text that [Source.Key] or one of keys opens.
func (s Source) Unseal(keys [][]byte) Source {
	for _, key := range append([][]byte{s.Key}, keys...) {
		if box, err := newSealer(key); err == nil {
			s = s.replaceSealed(func(one placedSecret) (string, bool) {
				secret, err := box.open(one.text, one.place)
				return secret, err == nil
			})
		}
	}
	return s
}

// Borrow replaces sealed secrets with the plain ones that other has for the same node, device and parameter. It is the
// last resort when a key is lost: they may be outdated.
func (s Source) Borrow(other Source) Source {
	other = other.decoded()
	plain := map[string]string{}
	for _, file := range fileOrder {
		root, _ := parseFile(file, *other.text(file))
		for _, one := range secretsOf(root) {
			if !isSealed(one.text) {
				plain[one.name] = one.text
			}
		}
	}
	return s.replaceSealed(func(one placedSecret) (string, bool) {
		secret, ok := plain[one.name]
		return secret, ok
	})
}

// Sealed names the sealed secrets, as "DEVICE/PARAMETER" or "NODE/METHOD/DEVICE/PARAMETER".
func (s Source) Sealed() (names []string) {
	s.replaceSealed(func(one placedSecret) (string, bool) {
		names = append(names, one.name)
		return "", false
	})
	return names
}

// replaceSealed replaces each sealed secret for which plain has a value.
func (s Source) replaceSealed(plain func(placedSecret) (string, bool)) Source {
	s = s.decoded()
	for _, file := range fileOrder {
		text := s.text(file)
		root, _ := parseFile(file, *text) // Parse reports the faults
		var list []patch
		for _, one := range secretsOf(root) {
			if !isSealed(one.text) {
				continue
			}
			if secret, ok := plain(one); ok {
				list = append(list, patch{one.from, one.to, quote(secret)})
			}
		}
		*text = applyPatches(*text, list)
	}
	return s
}
