package roster

import (
	"slices"
	"testing"
)

func TestIntroduce_YieldsToTheConfiguration(t *testing.T) {
	d := NewDirectory([]Peer{{"configured", "a:1"}})
	for _, member := range []Peer{{"configured", "b:1"}, {"leaving", "d:1"}, {"leaving", "c:1"}, {"older", ""}} {
		d.Introduce(member)
	}
	for name, want := range map[string][]string{"configured": {"a:1"}, "leaving": {"c:1"}, "older": nil} {
		if got := d.AddressesOf(name); !slices.Equal(got, want) || d.Has(name) != (name == "configured") {
			t.Errorf("%s is at %q, want %q; configured: %v", name, got, want, d.Has(name))
		}
	}
}
