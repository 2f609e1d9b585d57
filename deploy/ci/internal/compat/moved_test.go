package main

import (
	"strings"
	"testing"
)

func TestRun_LooksInsideAMovedType(t *testing.T) {
	const definitions = `
type Kind int
const Slow Kind = 1
type place struct { Line int }
type Wait struct { place; Kind Kind; Text string }
func (Wait) String() string { return "" }
`
	const uses = "func Newest(int) []Wait { return nil }\n"
	const aliases = `package waits
import "example.com/m/waits/internal/inner"
type Kind = inner.Kind
const Slow = inner.Slow
type Wait = inner.Wait
`
	moved := func(change func(string) string) string {
		return tree(t,
			edit{"waits/waits.go", "", aliases + change(uses)},
			edit{"waits/internal/inner/inner.go", "", "package inner\n" + change(definitions)},
		)
	}
	releases := map[string]string{
		"before the move": tree(t, edit{"waits/waits.go", "", "package waits\n" + definitions + uses}),
		"after the move":  moved(strings.Clone),
	}
	for _, tt := range []struct{ old, new, want string }{
		{"Text string", "Text string; More int", ""},
		{"; Text string", "", "waits: Wait.Text: removed"},
		{"Text string", "Text int", "waits: Wait.Text: changed from string to int"},
		{"Text string", "Text string; more []int", "waits: Wait (comparable): removed"},
		{"func (Wait)", "func (*Wait)", "waits: Wait.String: removed"},
		{"Line int", "", "waits: Wait.Line: removed"},
		{"Kind int", "Kind int8", "waits: Kind: changed from int to int8"},
		{"Kind = 1", "Kind = 2", "waits: Slow: value changed from 1 to 2"},
		{"Newest(int)", "Newest(uint)", "waits: Newest: changed from func(int) []Wait to func(uint) []Wait"},
	} {
		now := moved(strings.NewReplacer(tt.old, tt.new).Replace)
		for release, old := range releases {
			var out strings.Builder
			run([]string{old, now, "waits"}, &out, &out)
			if got, _, _ := strings.Cut(out.String(), "compared "); strings.TrimSpace(got) != tt.want {
				t.Errorf("release %s, %q for %q: got %q, want %q", release, tt.new, tt.old, &out, tt.want)
			}
		}
	}
}
