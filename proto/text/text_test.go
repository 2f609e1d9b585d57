//go:build e2e

package text

import (
	"strings"
	"testing"
)

// TestClip: the result is valid, is a beginning of the text, and has no character in two.
func TestClip(t *testing.T) {
	for text, want := range map[string]string{
		"":                              "",
		"short":                         "short",
		strings.Repeat("x", 9):          strings.Repeat("x", 8),
		"xxxxxxé":                       "xxxxxxé",
		"xxxxxxxé":                      "xxxxxxx",
		strings.Repeat("日", 3):          "日日",
		"a\xff":                         "a\uFFFD",
		"\xff\xfe\xfd":                  "\uFFFD",
		"xxxxx\xff\xff":                 "xxxxx\uFFFD",
		strings.Repeat("\U0001F512", 3): strings.Repeat("\U0001F512", 2),
	} {
		if got := Clip(text, 8); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}
