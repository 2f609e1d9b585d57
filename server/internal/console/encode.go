package console

import (
	"encoding/json"
	"regexp"

	"lock_gulmd/proto/text"
)

// jsonString matches a string in encoded JSON.
var jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

// encode returns what the page is to show as JSON, with every text made printable. It works on the encoded form, so that no
// field can be forgotten.
func encode(value any) []byte {
	encoded, err := json.Marshal(value)
	if err != nil {
		panic(err) // it has texts, numbers and lists only
	}
	return jsonString.ReplaceAllFunc(encoded, func(literal []byte) []byte {
		var s string
		if json.Unmarshal(literal, &s) != nil || text.IsPrintable(s) {
			return literal
		}
		printable, _ := json.Marshal(text.EscapeLine(s)) // never fails for a string
		return printable
	})
}
