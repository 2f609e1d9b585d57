package config

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/tool"
)

func TestConvert_GuessesNoAddress(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "cluster.conf", `<cluster name="alpha"><gulm><lockserver name="a"/></gulm><clusternodes><clusternode name="a"/></clusternodes></cluster>`)
	for found, want := range map[string]struct{ address, note string }{
		"127.0.1.1 192.0.2.1":   {"192.0.2.1", ""},
		"2001:db8::1 192.0.2.1": {"192.0.2.1", ""},
		"2001:db8::1":           {"2001:db8::1", ""},
		"127.0.1.1":             {"ADDRESS", "no address that other machines can use"},
		"192.0.2.1 192.0.2.2":   {"ADDRESS", "several addresses"},
	} {
		lookup := func(context.Context, string, string) (addrs []netip.Addr, _ error) {
			for text := range strings.FieldsSeq(found) {
				addrs = append(addrs, netip.MustParseAddr(text))
			}
			return addrs, nil
		}
		var out strings.Builder
		dir := t.TempDir()
		err := convert(t.Context(), &tool.Env{Stdout: &out, Stderr: &out}, lookup, "cluster.conf", dir)
		nodes, readErr := os.ReadFile(filepath.Join(dir, ccs.NodesFile))
		if readErr != nil || !strings.Contains(string(nodes), `"`+want.address+`"`) || !strings.Contains(out.String(), want.note) {
			t.Errorf("%s: %v, %v\n%s%s", found, err, readErr, &out, nodes)
		}
		if want.note != "" && err == nil {
			t.Errorf("%s: the conversion counts as complete", found)
		}
	}
}
