package settings

import (
	"bytes"
	"errors"
	"maps"

	"github.com/pelletier/go-toml/v2"
)

// maxDroppedLines bounds the work for a file of another kind.
const maxDroppedLines = 20

// Salvage returns the settings without those that prevent a start, or false if the rest does not suffice. It is the last resort
// of a daemon that must continue the work of a process whose settings are not recorded. read must pass ignore to its Loader.
func Salvage[S any](read func(ignore map[string]bool) (S, *Loader)) (S, bool) {
	ignore := map[string]bool{}
	for {
		s, l := read(ignore)
		before := len(ignore)
		maps.Copy(ignore, l.faulty)
		if !l.Has(Fatal) || len(ignore) == before {
			return s, !l.Has(Fatal)
		}
	}
}

// noteFaulty records the key of a problem for Salvage.
func (l *Loader) noteFaulty(severity Severity, key string) {
	if severity < Fatal {
		return
	}
	if l.faulty == nil {
		l.faulty = map[string]bool{}
	}
	l.faulty[key] = true
}

// dropBadLines empties the lines that are not TOML.
func dropBadLines(data []byte) []byte {
	for range maxDroppedLines {
		at, found := errors.AsType[*toml.DecodeError](toml.Unmarshal(data, new(map[string]any)))
		if !found {
			break
		}
		row, _ := at.Position()
		lines := bytes.Split(data, []byte("\n"))
		lines[min(row, len(lines))-1] = nil
		data = bytes.Join(lines, []byte("\n"))
	}
	return data
}
