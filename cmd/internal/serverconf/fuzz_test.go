package serverconf

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/proctest"
)

// FuzzSystemFiles takes its input as a file in /etc/default and as /etc/passwd. It opens no path that the input names.
func FuzzSystemFiles(f *testing.F) {
	f.Add("# GULM_NAME=old\nexport GULM_DATA_DIR='/srv/gulm'\r\n GULM_TLS_KEY = \"/a b\"\n")
	f.Add("root:x:0:0::/root:/bin/sh\ngulm:x:998:997::/:/bin/false\n")
	f.Add("gulm2:x:5:gulm\ngulm:x\n")
	m := Machine{Root: proctest.MemoryDir(f)}
	const file = "/etc/default/unit"
	if err := os.MkdirAll(filepath.Dir(m.path(file)), 0o700); err != nil {
		f.Fatal(err)
	}
	if err := os.Symlink(m.path(file), m.path("/etc/passwd")); err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, text string) {
		proctest.Bound(t, len(text))
		if err := os.WriteFile(m.path(file), []byte(text+"\nexport GULM_TLS_KEY=\"/a=b\"\n#GULM_TLS_KEY=/c\ngulm:x:77:78:\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if read(m.path(file)) == nil { // too large
			return
		}
		if key := m.environment("unit")["GULM_TLS_KEY"]; key != "/a=b" {
			t.Errorf("earlier lines make the key %q", key)
		}
		id := m.accountID(proc.Users)
		listed := strings.Contains("\n"+text, "\ngulm:") && strings.Contains(text, strings.TrimPrefix(strconv.Itoa(id), "-"))
		if id != 77 && !listed {
			t.Errorf("the lines of other accounts make the ID %d", id)
		}
	})
}
