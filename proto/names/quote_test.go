package names

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"unicode"
)

// The hash is that of strconv.Quote in Go 1.26, for every character and every pair of bytes.
func TestQuote_NeverChanges(t *testing.T) {
	const want = "d8294a7416e0e7ac33073a2682e695f069e2b712107d8f5e6771133ed26d4884"
	h := sha256.New()
	for r := range rune(unicode.MaxRune + 1) {
		h.Write([]byte(Quote(string(r))))
	}
	for pair := range 1 << 16 {
		h.Write([]byte(Quote(string([]byte{byte(pair >> 8), byte(pair)}))))
	}
	if got := fmt.Sprintf("%x", h.Sum(nil)); got != want {
		t.Errorf("the hash is %s, want %s", got, want)
	}
}
