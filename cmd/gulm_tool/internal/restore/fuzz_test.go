package restore

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

// FuzzHistory: a recovery asks every address of the history, or warns that it cannot read it.
func FuzzHistory(f *testing.F) {
	f.Add([]byte(`{"version":3,"settings":"ab","earlier":{"2":"cd"},"applied_ms":{"2":1000,"3":2000},"absent":{"01":["fs1"]},` +
		`"servers":{"lk1":["192.0.2.1:40040","[2001:db8::1]:40040"],"lk2":["192.0.2.2:40040,192.0.2.3:40040"]}}`))
	f.Add([]byte(`{"version":-1}`))
	dir := proctest.MemoryDir(f)
	path := filepath.Join(dir, HistoryFile)
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		h, damaged := readHistory(dir)
		asked, warnings := ReadAddresses(dir)
		if warned := len(warnings) == 1 && strings.HasPrefix(warnings[0], path); warned != (damaged != nil) {
			t.Errorf("the error is %v, and the warnings are %q", damaged, warnings)
		}
		for _, s := range h.Servers.Servers() {
			for _, address := range host.SplitEndpoint(s.CoreAddr) {
				if !slices.Contains(asked[s.Name], address) {
					t.Errorf("%q of %q is not among %q", address, s.Name, asked)
				}
			}
		}
		if related, forked := h.Applied.compare(h.Applied); forked || related != (len(h.Applied) > 0) {
			t.Errorf("compared with itself, %v is related: %v, forked: %v", h.Applied, related, forked)
		}

		written, _ := json.Marshal(h)
		if err := os.WriteFile(path, written, 0o600); err != nil {
			t.Fatal(err)
		}
		if again, _ := json.Marshal(ReadHistory(dir)); !bytes.Equal(again, written) {
			t.Errorf("%s has become %s", written, again)
		}
	})
}
