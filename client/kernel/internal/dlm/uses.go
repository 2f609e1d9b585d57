package dlm

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"lock_gulmd/client/kernel/internal/nodewait"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

// Mount is a cluster file system that is mounted on this machine.
type Mount struct {
	// Lockspace is that of the lock servers.
	Lockspace string
	// Type is GFS2 or OCFS2.
	Type string
	// Path is where it is mounted.
	Path string
	// Device has the numbers of its device, such as 8:16.
	Device string
}

// Mounts returns the cluster file systems that are mounted on a machine. To find OCFS2, the caller must be allowed to read its disk.
func Mounts(k Kernel) []Mount {
	return findMounts(k, func(_, disk string) string { return readOCFS2(k, disk) })
}

// findMounts is Mounts with a function that returns the lockspace of the OCFS2 on a device.
func findMounts(k Kernel, findOCFS2 func(device, disk string) string) []Mount {
	table, err := k.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil
	}
	var mounts []Mount
	for _, line := range host.Mounts(table) {
		isClustered := line.Type == "gfs2" || line.Type == "ocfs2"
		if !isClustered || line.Source == "" {
			continue
		}
		m := Mount{Type: strings.ToUpper(line.Type), Path: line.Point, Device: line.Device}
		name := findGFS2(k, m.Device)
		if line.Type == "ocfs2" {
			name = findOCFS2(m.Device, line.Source)
		}
		if name != "" {
			m.Lockspace = names.KernelLockspace(name)
			mounts = append(mounts, m)
		}
	}
	return mounts
}

// findGFS2 returns the lockspace of the GFS2 on a device, "" if there is none.
func findGFS2(k Kernel, device string) string {
	tables, _ := k.ReadDir(gfs2)
	for _, table := range tables {
		if id, err := k.ReadFile(path.Join(gfs2, table, "id")); err == nil && id == device {
			_, name, _ := strings.Cut(table, ":") // behind the name of the cluster
			return name
		}
	}
	return ""
}

// readOCFS2 returns the lockspace of the OCFS2 on a disk, "" if there is none or it cannot be read: the UUID in its super block, which
// is the third block of the disk.
func readOCFS2(k Kernel, disk string) string {
	const signature, uuidBegins, uuidEnds, smallestBlock, largestBlock = "OCFSV2", 0x150, 0x160, 512, 4096
	file, err := k.Open(disk)
	if err != nil {
		return ""
	}
	defer file.Close()
	head := make([]byte, 3*largestBlock)
	if _, err := io.ReadFull(file, head); err != nil {
		return ""
	}
	for size := smallestBlock; size <= largestBlock; size *= 2 {
		if block := head[2*size:]; strings.HasPrefix(string(block), signature) {
			return fmt.Sprintf("%X", block[uuidBegins:uuidEnds])
		}
	}
	return ""
}

// usesPeriod is how often the servers are told for what the machine uses lockspaces. Mounts come and go without a uevent.
const usesPeriod = 3 * time.Second

func (c *Controller) watchUses() {
	var waits map[nodewait.Key]string
	for timing.Sleep(c.ctx, usesPeriod) {
		waits = c.pollWaits(waits)
		c.servers.ShowKernelUses(c.uses(), c.usesOldGFS2())
		c.servers.ShowKernelStorage(c.storage())
	}
}

// usesOldGFS2 reports whether a GFS2 is mounted on a kernel in which a rename can crash. The kernels that do not crash have a feature
// of Linux 6.19, which vendors backport with the rest of GFS2. sysfs also shows the mounts of other namespaces.
func (c *Controller) usesOldGFS2() bool {
	return slices.ContainsFunc(c.Lockspaces(), func(name string) bool {
		table := c.Cluster + ":" + name
		return !c.hasNewGFS2(table) && c.exists(path.Join(gfs2, table))
	})
}

// uses says for what this machine uses the lockspaces of its kernel, as far as that is known: "GFS2 /srv/data".
func (c *Controller) uses() map[string]string {
	uses := map[string]string{}
	lockspaces := c.Lockspaces()
	if len(lockspaces) == 0 {
		return uses
	}
	for _, name := range lockspaces {
		space := names.KernelLockspace(name)
		if group, isLVM := strings.CutPrefix(name, "lvm_"); isLVM {
			uses[space] = "LVM " + group
		} else if array := c.findArray(name); array != "" {
			uses[space] = "MD " + array
		}
	}
	for _, m := range findMounts(c.Kernel, c.findOCFS2) {
		if before := uses[m.Lockspace]; before == "" || before > m.Type+" "+m.Path { // of several places, always the same
			uses[m.Lockspace] = m.Type + " " + m.Path
		}
	}
	for _, name := range lockspaces {
		if space := names.KernelLockspace(name); c.isSpectator(c.Cluster + ":" + name) {
			uses[space] = names.MarkSpectator(cmp.Or(uses[space], "GFS2"))
		}
	}
	return uses
}

// isSpectator reports whether a GFS2 has the option spectator. Its name says so only at the end of the mount, which may wait for a writer.
func (c *Controller) isSpectator(table string) bool {
	if name, _ := c.Kernel.ReadFile(path.Join(gfs2, table, "fsname")); name != table {
		return name == table+".s"
	}
	return c.hasStatus(table, "Spectator:")
}

// hasStatus reports whether a flag is set in the file status of a GFS2.
func (c *Controller) hasStatus(table, label string) bool {
	status, _ := c.Kernel.ReadFile(path.Join(gfs2, table, "status"))
	_, value, _ := strings.Cut(status, label)
	return strings.HasPrefix(strings.TrimSpace(value), "1")
}

// findOCFS2 reads a disk once for each mount, and records the result for later calls and processes. A disk of Cluster MD may block reads until
// a recovery is over, and a thread that waits there would keep this process from exiting.
func (c *Controller) findOCFS2(device, disk string) string {
	record := ocfs2Record(c.RunDir, device)
	if name, err := host.ReadFile(record, host.MaxLine); err == nil && slices.Contains(c.Lockspaces(), string(name)) {
		return string(name)
	}
	name := readOCFS2(c.Kernel, disk)
	_ = os.WriteFile(record, []byte(name), 0o600) // without it the disk is read again
	return name
}

// findArray returns the device of Cluster MD whose UUID is the name of a lockspace, "" if there is none.
func (c *Controller) findArray(name string) string {
	const blocks = "/sys/block"
	if strings.Count(name, "-") != 4 {
		return ""
	}
	devices, _ := c.Kernel.ReadDir(blocks)
	i := slices.IndexFunc(devices, func(device string) bool {
		uuid, err := c.Kernel.ReadFile(path.Join(blocks, device, "md/uuid"))
		return err == nil && uuid == name
	})
	if i < 0 {
		return ""
	}
	return devices[i]
}
