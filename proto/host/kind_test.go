package host

import (
	"path/filepath"
	"testing"

	"lock_gulmd/proto/names"
)

const (
	bareCPU  = "processor\t: 0\nflags\t\t: fpu vmx sse2\n"
	guestCPU = "processor\t: 0\nflags\t\t: fpu hypervisor sse2\n"
	armCPU   = "processor\t: 0\nFeatures\t: fp asimd\nCPU implementer\t: 0x41\n"
)

func TestIsPhysical_NeedsAnAdapterAndNoSignOfAHypervisor(t *testing.T) {
	const cpu, vendor, product = "proc/cpuinfo", "sys/class/dmi/id/sys_vendor", "sys/class/dmi/id/product_name"
	for name, c := range map[string]struct {
		files               map[string]string
		noAdapter, physical bool
	}{
		"x86 server":               {files: map[string]string{cpu: bareCPU, vendor: "Dell Inc.\n"}, physical: true},
		"x86 without firmware":     {files: map[string]string{cpu: bareCPU}, physical: true},
		"Arm server":               {files: map[string]string{cpu: armCPU, vendor: "GIGABYTE\n"}, physical: true},
		"no permanent adapter":     {files: map[string]string{cpu: bareCPU}, noAdapter: true},
		"adapter passed through":   {files: map[string]string{cpu: guestCPU, vendor: "Dell Inc.\n"}},
		"hidden CPU flag":          {files: map[string]string{cpu: bareCPU, vendor: "QEMU\n"}},
		"hidden flag and vendor":   {files: map[string]string{cpu: bareCPU, "sys/firmware/qemu_fw_cfg/rev": "3"}},
		"Xen":                      {files: map[string]string{cpu: bareCPU, "sys/hypervisor/type": "xen\n"}},
		"Arm guest":                {files: map[string]string{cpu: armCPU, vendor: "Microsoft Corporation\n", product: "Virtual Machine\n"}},
		"Arm without firmware":     {files: map[string]string{cpu: armCPU}},
		"another architecture":     {files: map[string]string{cpu: "vendor_id : IBM/S390\n", vendor: "IBM\n"}},
		"unreadable /proc/cpuinfo": {files: map[string]string{vendor: "Dell Inc.\n"}},
	} {
		root := t.TempDir()
		writeFile(t, filepath.Join(root, uuidFile), "4c4c4544-0042-3510-8053-b7c04f4d4e32")
		for file, text := range c.files {
			writeFile(t, filepath.Join(root, file), text)
		}
		if !c.noAdapter {
			adapter(t, root, "eth0", "pci", map[string]string{"address": "3c:ec:ef:01:02:03", "addr_assign_type": "0"})
		}
		if got := hardware(root, ""); names.IsPhysical(got) != c.physical {
			t.Errorf("%s: %q, want physical %v", name, got, c.physical)
		}
	}
}

func TestIsPhysical_DescriptionsWithoutAKind(t *testing.T) {
	for description, physical := range map[string]bool{"uuid=1 mac=2": true, "mac=2": true, "uuid=1": false, "name=1": false, "": false} {
		if names.IsPhysical(description) != physical {
			t.Errorf("%q: want physical %v", description, physical)
		}
	}
}

func TestDescribe_NameDoesNotMakeAMachinePhysical(t *testing.T) {
	defer remembered.Store(nil)
	for real, physical := range map[string]bool{"uuid=1 mac=2": true, "uuid=1": false} {
		remembered.Store(&answers{hardware: real})
		if got := DescribeHardware("serial 7", false); names.IsPhysical(got) != physical {
			t.Errorf("a name on %q gives %q", real, got)
		}
		if !names.IsPhysical(DescribeHardware("n1", true)) || names.IsPhysical(DescribeHardware(SimulatedVM+"n1", true)) {
			t.Errorf("simulated machines depend on %q", real)
		}
	}
}
