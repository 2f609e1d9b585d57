package transport

import (
	"strings"
	"testing"
)

// The first letter of a connection is its host. A minus before it lets it leave.
func TestEnter_DisplacesTheOldestOfTheHostWithTheMost(t *testing.T) {
	for name, c := range map[string]struct{ steps, displaced string }{
		"within the limits":         {"a1 a2 a3 b1", ""},
		"share of a host":           {"b1 a1 a2 a3 a4 a5", "a1 a2"},
		"total":                     {"b1 a1 a2 c1 d1", "a1"},
		"equal hosts":               {"d1 c1 b1 a1 e1 f1", "d1 c1"},
		"a place that was left":     {"a1 a2 a3 -a2 a4", ""},
		"leaving twice":             {"a1 a2 a3 -a2 -a2 a4 a5", "a1"},
		"entering again renews one": {"a1 a2 a3 a1 a4", "a2"},
	} {
		l := NewLobby[string](4, 3)
		var displaced []string
		for step := range strings.FieldsSeq(c.steps) {
			if conn, leaves := strings.CutPrefix(step, "-"); leaves {
				l.Leave(conn)
			} else if old, full := l.Enter(conn[:1], conn); full {
				displaced = append(displaced, old)
				if l.Leave(old) {
					t.Errorf("%s: %s has kept its place", name, old)
				}
			}
		}
		if got := strings.Join(displaced, " "); got != c.displaced {
			t.Errorf("%s: displaced %q, want %q", name, got, c.displaced)
		}
		for found := true; found; {
			_, found = l.Displace()
		}
		if connections, hosts := l.Count(); connections+hosts != 0 {
			t.Errorf("%s: %d connections and %d hosts are left", name, connections, hosts)
		}
	}
}
