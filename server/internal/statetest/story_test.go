package statetest

import (
	"errors"
	"strings"
	"testing"
)

// TestPlay: the answers of a block replace its old ones, all else stays.
func TestPlay(t *testing.T) {
	do := func(command string) (string, error) {
		switch command {
		case "quiet":
			return "", nil
		case "fail":
			return "", errors.New("refused")
		}
		return strings.ToUpper(command) + "\n", nil
	}

	got, err := play("# comment\na\nquiet\n\nb\n----\nold\nolder\n\nc\n----\n", do)
	if want := "# comment\na\nquiet\n\nb\n----\nA\nB\n\nc\n----\nC\n"; got != want || err != nil {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	if _, err := play("a\n\nfail\n", do); err == nil || err.Error() != "3: fail: refused" {
		t.Errorf("error %v, want that of line 3", err)
	}
}
