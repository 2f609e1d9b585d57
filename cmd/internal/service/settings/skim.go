package settings

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"

	"lock_gulmd/proto/smallfile"
)

// Line is a line of a file that need not be TOML, without its comment.
type Line struct {
	Number int
	// Key is "" unless the line sets one known key. Value is then what follows it, and otherwise the whole line. It has no quotes.
	Key, Value string
}

var assignment = regexp.MustCompile(`^\s*(\w+)\s*=([^=]*)$`)

// ErrNotRegular is the error of Skim for a directory, a FIFO or a device. Nobody has edited that.
var ErrNotRegular = errors.New("not a regular file")

// Skim returns what a faulty file may have been meant to say.
func Skim(path string, keys []Key) ([]Line, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, ErrNotRegular
	}
	data, err := smallfile.Read(path, smallfile.Text)
	if err != nil {
		return nil, err
	}
	// The NULs are those of UTF-16.
	plain := strings.NewReplacer("\r\n", "\n", "\r", "\n", "\x00", "", "\ufeff", "", `"`, "", "'", "").Replace(string(data))
	var lines []Line
	for i, text := range strings.Split(plain, "\n") {
		text, _, _ = strings.Cut(text, "#")
		line := Line{Number: i + 1, Value: strings.TrimSpace(text)}
		if m := assignment.FindStringSubmatch(text); m != nil && slices.ContainsFunc(keys, func(k Key) bool { return strings.EqualFold(k.Name, m[1]) }) {
			line.Key, line.Value = strings.ToLower(m[1]), strings.TrimSpace(m[2])
		}
		lines = append(lines, line)
	}
	return lines, nil
}
