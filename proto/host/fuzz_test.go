package host

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// FuzzHardware takes its input as the firmware's UUID and as the address of an adapter. Their spelling must not make one machine two.
func FuzzHardware(f *testing.F) {
	for _, text := range []string{"4C4C4544-0042-3510-8054-B7C04F4E3732\n", "03000200-0400-0500-0006-000700080009\n", "3C:EC:EF:12:34:56\n", "3cec.ef12.3456", "52:54:00:12:34:56\n"} {
		f.Add(text)
	}
	root := proctest.MemoryDir(f)
	uuid, adapter := filepath.Join(root, uuidFile), filepath.Join(root, adapterFolder, "eth0")
	for _, err := range []error{
		os.MkdirAll(filepath.Dir(uuid), 0o700),
		os.MkdirAll(filepath.Join(adapter, "device"), 0o700),
		os.Symlink("pci", filepath.Join(adapter, "device/subsystem")),
		os.WriteFile(filepath.Join(adapter, "addr_assign_type"), []byte("0\n"), 0o600),
	} {
		if err != nil {
			f.Fatal(err)
		}
	}
	unique := regexp.MustCompile(`^([0-9a-f]{32}|[0-9a-f][048c](:[0-9a-f]{2}){5})?$`)
	f.Fuzz(func(t *testing.T, text string) {
		proctest.Bound(t, len(text))
		describe := func(text string) string {
			for _, path := range []string{uuid, filepath.Join(adapter, "address")} {
				if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			return hardware(root, "")
		}
		described := describe(text)
		id := normalUUID(text) + permanentAddress(adapter)
		if !unique.MatchString(id) || (id == "") != (described == "") {
			t.Errorf("it is read as %q, and described as %q", id, described)
		}
		if again := describe(strings.ToUpper(id) + "\n"); again != described {
			t.Errorf("%q has become %q", described, again)
		}
	})
}
