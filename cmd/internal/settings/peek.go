package settings

import (
	"errors"
	"io/fs"
	"strings"
)

// Values returns all that a file sets, known or not, by the keys as they are written. The error is that of a file that is missing,
// cannot be read or is not TOML.
func Values(path string) (map[string]any, error) {
	d, err := readDocument(path)
	if err != nil {
		return nil, err
	}
	values := map[string]any{}
	if _, err := d.decode(&values); err != nil {
		return nil, err
	}
	return values, nil
}

// Peek fills in keys from a daemon's file, for another program: flags, variables, other keys and wrong values are ignored. A
// missing file sets nothing. The error is that of a file that cannot be read or is not TOML.
func Peek(path string, keys []Key) error {
	values, err := Values(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for name, value := range values {
		for _, k := range keys {
			if strings.EqualFold(name, k.Name) {
				_ = parse(k.To, value) // the daemon reports it
			}
		}
	}
	return err
}
