package host

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestHardware_PlaceholdersAreUnknown: what many machines have in common, or what changes, tells
// no machine apart.
func TestHardware_PlaceholdersAreUnknown(t *testing.T) {
	for text, known := range map[string]bool{
		"4C4C4544-0042-3510-8053-B7C04F4D4E32\n": true,
		"ec2a1b5c-7d3e-4f60-9182-a3b4c5d6e7f8":   true,
		"":                                       false,
		"To be filled by O.E.M.":                 false,
		"Not Settable":                           false,
		"00000000-0000-0000-0000-000000000000":   false,
		"FFFFFFFF-FFFF-FFFF-FFFF-FFFFFFFFFFFF":   false,
		"03000200-0400-0500-0006-000700080009":   false,
		"00020003-0004-0005-0006-000700080009":   false,
		"12345678-1234-5678-90ab-cddeefaabbcc":   false,
		"11111111-2222-3333-4444-555555555555":   false,
		"00010203-0405-0607-0809-0A0B0C0D0E0F":   false,
		"4c4c4544-0020-2010-8020-a0c04f202020":   false, // a serial number of blanks
	} {
		if id := normalUUID(text); (id != "") != known {
			t.Errorf("UUID %q is taken as %q", text, id)
		}
	}
}

// adapter makes a network interface in a folder like sysfs. bus is "" for a virtual one.
func adapter(t *testing.T, root, name, bus string, files map[string]string) {
	t.Helper()
	folder := filepath.Join(root, adapterFolder, name)
	for file, text := range files {
		writeFile(t, filepath.Join(folder, file), text)
	}
	if bus == "" {
		return
	}
	if err := os.MkdirAll(filepath.Join(folder, "device"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("../../bus/"+bus, filepath.Join(folder, "device/subsystem")); err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestHardware_AddressesOfAdapters: only permanent, globally unique addresses count.
func TestHardware_AddressesOfAdapters(t *testing.T) {
	permanent := func(address string) map[string]string {
		return map[string]string{"address": address + "\n", "addr_assign_type": "0\n"}
	}
	for name, c := range map[string]struct {
		bus   string
		files map[string]string
		want  string
	}{
		"network card":            {"pci", permanent("3C:EC:EF:01:02:03"), "3c:ec:ef:01:02:03"},
		"veth, bridge, docker0":   {"", permanent("3c:ec:ef:01:02:03"), ""},
		"on USB":                  {"usb", permanent("3c:ec:ef:01:02:03"), ""},
		"locally administered":    {"virtio", permanent("52:54:00:01:02:03"), ""},
		"chosen by a hypervisor":  {"vmbus", permanent("00:15:5d:01:02:03"), ""},
		"no address":              {"pci", permanent("00:00:00:00:00:00"), ""},
		"InfiniBand":              {"pci", permanent("80:00:02:08:fe:80:00:00:00:00:00:00:00:02:c9:03:00:01:02:03"), ""},
		"changed by the operator": {"pci", map[string]string{"address": "3c:ec:ef:01:02:03", "addr_assign_type": "3"}, ""},
		"member of a bond": {"pci", map[string]string{
			"address": "3c:ec:ef:01:02:03", "addr_assign_type": "3", "bonding_member/perm_hwaddr": "3c:ec:ef:01:02:04\n",
		}, "3c:ec:ef:01:02:04"},
	} {
		root := t.TempDir()
		adapter(t, root, "eth0", c.bus, c.files)
		if got := permanentAddress(filepath.Join(root, adapterFolder, "eth0")); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// TestHardware_Parts: each part is hashed, so no serial number is sent, and a service that may
// not read the UUID gets it from systemd.
func TestHardware_Parts(t *testing.T) {
	const uuid = "4c4c4544-0042-3510-8053-b7c04f4d4e32"
	root, credentials := t.TempDir(), t.TempDir()
	if got := hardware(root, ""); got != "" {
		t.Errorf("a machine without any ID: %q", got)
	}

	for _, name := range []string{"eth0", "eth1", "eth0.7"} {
		address := map[string]string{"address": "3c:ec:ef:01:02:0" + name[3:4], "addr_assign_type": "0"}
		adapter(t, root, name, "pci", address)
	}
	writeFile(t, filepath.Join(root, "proc/cpuinfo"), bareCPU)
	writeFile(t, filepath.Join(credentials, uuidCredential), uuid)
	passed := hardware(root, credentials)
	writeFile(t, filepath.Join(root, uuidFile), strings.ToUpper(uuid)+"\n")
	read := hardware(root, "")
	if parts := strings.Fields(read); len(parts) != 3 || passed != read || !strings.HasPrefix(read, "uuid=") || strings.Contains(read, uuid[:8]) {
		t.Errorf("hardware %q, with a credential %q", read, passed)
	}
}
