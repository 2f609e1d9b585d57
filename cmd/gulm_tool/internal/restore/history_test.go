package restore

import (
	"crypto/sha256"
	"fmt"
	"testing"
)

// Release 0.5.0 has escaped the characters of Unicode 16 in the hashes that it has stored.
func TestEdited_notByNewUnicode(t *testing.T) {
	d := Directory{Source: farm("first", "fs5=\"vm\U0001FAE9\"")}
	config, err := parse(d.Source)
	if err != nil {
		t.Fatal(err)
	}
	var text []byte
	for _, s := range config.Settings() {
		if !s.IsSecret() {
			text = fmt.Appendf(text, "%+q=%+q\n", s.Key, s.Value)
		}
	}
	d.History.Version, d.History.Settings = 1, fmt.Sprintf("%x", sha256.Sum256(text))
	if d.Edited() {
		t.Error("an unchanged directory counts as edited")
	}
}
