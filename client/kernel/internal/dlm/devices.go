package dlm

import (
	"path"
	"slices"
	"strings"

	"lock_gulmd/proto/host"
	"lock_gulmd/proto/names"
)

// Device is a kernel.Device.
type Device struct {
	Lockspace, Number string
	Mounted           bool
}

// Devices returns the block devices that the kernel's lockspaces protect. It reads no disk and needs no Controller, whose
// mutex may be held by a call that waits for a file system. File systems are taken from sysfs, which also lists them during a mount or
// unmount, and in other mount namespaces.
func Devices(k Kernel, runDir string) (devices []Device) {
	list, _ := k.ReadDir(lockspaces) // each of these directories is missing without its module
	if len(list) == 0 {
		return nil
	}
	table, _ := k.ReadFile("/proc/self/mountinfo")
	mounted := map[string]string{}
	for _, m := range host.Mounts(table) {
		mounted[m.Device] = m.Type
	}
	add := func(name, number string) {
		if number != "" && slices.Contains(list, name) {
			devices = append(devices, Device{Lockspace: names.KernelLockspace(name), Number: number, Mounted: mounted[number] != ""})
		}
	}

	tables, _ := k.ReadDir(gfs2)
	for _, table := range tables {
		_, name, _ := strings.Cut(table, ":") // behind the name of the cluster
		number, _ := k.ReadFile(path.Join(gfs2, table, "id"))
		add(name, number)
	}
	for _, number := range ocfs2Devices(k, mounted) {
		if name, _ := host.ReadFile(ocfs2Record(runDir, number), host.MaxLine); len(name) > 0 {
			add(string(name), number)
		} else {
			devices = append(devices, Device{Number: number, Mounted: mounted[number] != ""})
		}
	}
	disks, _ := k.ReadDir("/sys/block")
	for _, disk := range disks {
		dir := path.Join("/sys/block", disk)
		if name := lockspaceOfDisk(k, dir); name != "" {
			number, _ := k.ReadFile(path.Join(dir, "dev"))
			add(name, number)
		}
	}
	return devices
}

// ocfs2Devices returns the numbers of all devices with an OCFS2 in use. mounted has the types of the mount table by number; only
// that still has the number of a disk that has disappeared.
func ocfs2Devices(k Kernel, mounted map[string]string) (numbers []string) {
	entries, _ := k.ReadDir("/sys/fs/ocfs2") // devices and settings
	for _, name := range entries {
		if number, err := k.ReadFile(path.Join("/sys/class/block", name, "dev")); err == nil {
			numbers = append(numbers, number)
		}
	}
	for number, kind := range mounted {
		if kind == "ocfs2" {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// ocfs2Record returns the file in which findOCFS2 records the lockspace of a device.
func ocfs2Record(runDir, number string) string { return path.Join(runDir, "ocfs2-"+number) }

// lockspaceOfDisk returns the lockspace that an array or a logical volume has if it is shared, and "" for other devices.
func lockspaceOfDisk(k Kernel, dir string) string {
	if uuid, err := k.ReadFile(path.Join(dir, "md/uuid")); err == nil {
		return uuid
	}
	if uuid, _ := k.ReadFile(path.Join(dir, "dm/uuid")); !strings.HasPrefix(uuid, "LVM-") {
		return ""
	}
	// The name is GROUP-VOLUME, with each hyphen inside them doubled.
	name, _ := k.ReadFile(path.Join(dir, "dm/name"))
	group, _, _ := strings.Cut(strings.ReplaceAll(name, "--", "/"), "-")
	return "lvm_" + strings.ReplaceAll(group, "/", "-")
}
