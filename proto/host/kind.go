package host

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lock_gulmd/proto/names"
)

// A virtual machine can be paused, and can run twice. So neither its watchdog nor its reboot proves that it has stopped.

// SimulatedVM begins the name of a simulated machine that is virtual.
const SimulatedVM = "vm:"

// guestFiles exist only under a hypervisor. A hypervisor that hides from the CPU's flags still offers its devices.
var guestFiles = []string{"sys/hypervisor/type", "sys/firmware/qemu_fw_cfg", "sys/firmware/devicetree/base/hypervisor", "sys/bus/vmbus/devices/*"}

// guestFirmware are words by which the firmware of a virtual machine names its vendor or product.
var guestFirmware = []string{
	"alibaba cloud", "amazon ec2", "apple virtualization", "bhyve", "bochs", "cloud hypervisor", "google compute engine", "innotek", "kubevirt", "kvm",
	"openstack", "ovirt", "parallels", "qemu", "virtual", "vmware", "xen",
}

// IsPhysical reports whether this machine is known to be physical.
func IsPhysical() bool { return names.IsPhysical(Hardware()) }

// mayBeGuest reports whether the machine below a root directory runs under a hypervisor, or does not show that it has none.
func mayBeGuest(root string) bool {
	read := func(name string) string {
		text, _ := os.ReadFile(filepath.Join(root, name)) // what cannot be read shows nothing
		return strings.ToLower(string(text))
	}
	firmware := read("sys/class/dmi/id/sys_vendor") + read("sys/class/dmi/id/product_name")
	isNamed := slices.ContainsFunc(guestFirmware, func(word string) bool { return strings.Contains(firmware, word) })
	hasFile := slices.ContainsFunc(guestFiles, func(pattern string) bool {
		found, _ := filepath.Glob(filepath.Join(root, pattern))
		return len(found) > 0
	})
	if isNamed || hasFile {
		return true
	}
	cpu := strings.Fields(read("proc/cpuinfo"))
	switch {
	case slices.Contains(cpu, "flags"): // x86
		return slices.Contains(cpu, "hypervisor")
	case slices.Contains(cpu, "implementer"): // Arm has no such flag, so its firmware has to name the machine
		return firmware == ""
	}
	return true
}
