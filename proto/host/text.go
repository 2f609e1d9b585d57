package host

import (
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// DecodeText returns the text of a file that a user has written or stored, as UTF-8 without a byte order mark.
// After the mark of UTF-16, half a character becomes U+FFFD. All other bytes stay as they are, valid UTF-8 or not.
// The result is a copy, and is not nil.
func DecodeText(data []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // none of these decoders fails
	return text
}

// ReadText is Read followed by Decode. The limit applies to the file.
func ReadText(path string, limit int64) ([]byte, error) {
	data, err := ReadFile(path, limit)
	if err != nil {
		return nil, err
	}
	return DecodeText(data), nil
}
