package text

import (
	"strings"
)

// Valid returns a text as valid UTF-8. U+FFFD stands for bytes that are none.
func Valid(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// Clip returns a text as valid UTF-8 of at most limit bytes, cut between two characters.
func Clip(s string, limit int) string {
	s = Valid(s)
	return strings.ToValidUTF8(s[:min(len(s), limit)], "")
}
