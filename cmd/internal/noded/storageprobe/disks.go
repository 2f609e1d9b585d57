package storageprobe

import (
	"os"
	"path/filepath"
	"strings"
)

// method is how a disk is probed.
type method uint8

const (
	byRead   method = iota
	byResume        // a suspended logical volume: the probe waits for its resume, without opening it
	byNone          // the kernel has removed the device
)

// disk is a block device to probe.
type disk struct {
	// name is the kernel's, such as dm-3, and label the operator's, such as /dev/mapper/mpatha.
	name, label string
	method      method
}

// disksBelow returns what to probe for the device that a link in sysfs points to. It does not descend into a multipath device,
// whose single paths may fail.
func disksBelow(link string) []disk {
	dir, err := filepath.EvalSymlinks(link)
	if err != nil {
		return []disk{{name: filepath.Base(link), label: "device " + filepath.Base(link), method: byNone}}
	}
	if attribute(dir, "partition") != "" {
		dir = filepath.Dir(dir)
	}
	d := disk{name: filepath.Base(dir)}
	d.label = d.path()
	if name := attribute(dir, "dm/name"); name != "" {
		d.label = "/dev/mapper/" + name
	}
	isArray, isVolume := attribute(dir, "md/array_state") != "", strings.HasPrefix(attribute(dir, "dm/uuid"), "LVM-")
	switch {
	case !isArray && !isVolume:
		return []disk{d}
	case attribute(dir, "size") == "0": // it is being set up or removed
		return nil
	case attribute(dir, "dm/suspended") == "1":
		d.method = byResume
		return []disk{d}
	}

	var disks []disk
	lower, _ := os.ReadDir(filepath.Join(dir, "slaves"))
	for _, l := range lower {
		if isInUse(dir, l.Name()) {
			disks = append(disks, disksBelow(filepath.Join(dir, "slaves", l.Name()))...)
		}
	}
	if len(lower) == 0 {
		d.label, d.method = "the disk of "+d.label, byNone
		return []disk{d}
	}
	return disks
}

// isInUse is false for a failed leg or an idle spare of an array, which no I/O waits for.
func isInUse(upper, name string) bool {
	leg := filepath.Join(upper, "md", "dev-"+name)
	return attribute(leg, "slot") != "none" && !strings.Contains(attribute(leg, "state"), "faulty")
}

func (d disk) path() string { return "/dev/" + strings.ReplaceAll(d.name, "!", "/") }

// attribute returns "" for a file that the device does not have.
func attribute(dir, name string) string {
	text, _ := os.ReadFile(filepath.Join(dir, name))
	return strings.TrimSpace(string(text))
}
