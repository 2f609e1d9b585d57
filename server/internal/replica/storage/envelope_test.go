package storage

import (
	"bytes"
	"strings"
	"testing"
)

func TestEnvelope(t *testing.T) {
	for _, cmd := range []string{"", "x", strings.Repeat("y", 1000)} {
		b := Seal([]byte(cmd))
		got, err := Unseal(b)
		if err != nil || string(got) != cmd {
			t.Errorf("%q came back as %q, %v", cmd, got, err)
		}
		for i := range b {
			for bit := range 8 {
				bad := bytes.Clone(b)
				bad[i] ^= 1 << bit
				if _, err := Unseal(bad); err == nil {
					t.Errorf("bit %d of byte %d flipped unnoticed", bit, i)
				}
			}
		}
		if _, err := Unseal(b[:min(len(b)-1, EnvelopeLen-1)]); err == nil {
			t.Error("a short command was accepted")
		}
	}
}
