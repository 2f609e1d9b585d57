package host

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadText(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if text, err := ReadText(path, MaxText); text != nil || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: %q, %v", text, err)
	}
	for name, c := range map[string]struct{ file, want string }{
		"empty":             {"", ""},
		"one byte":          {"\xff", "\xff"},
		"UTF-8":             {"kö\r\n", "kö\r\n"},
		"UTF-8 with a mark": {"\ufeffkö\n", "kö\n"},
		"only a mark":       {"\ufeff", ""},
		"UTF-16LE":          {"\xff\xfek\x00\xf6\x00", "kö"},
		"UTF-16BE":          {"\xfe\xff\x00k\x00\xf6", "kö"},
		"UTF-16 that grows": {"\xff\xfe" + strings.Repeat("\xac\x20", 5000), strings.Repeat("€", 5000)},
		"cut UTF-16":        {"\xff\xfek\x00\xf6", "k\ufffd"},
		"Latin-1":           {"k\xf6", "k\xf6"},
		"marked Latin-1":    {"\ufeffk\xf6", "k\xf6"},
	} {
		if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		if text, err := ReadText(path, MaxText); err != nil || text == nil || string(text) != c.want {
			t.Errorf("%s: %q, %v; want %q", name, text, err, c.want)
		}
	}
}
