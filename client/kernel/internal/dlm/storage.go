package dlm

import (
	"path"
	"strconv"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// storage returns what the members of each lockspace must have in common, as far as this kernel tells it.
func (c *Controller) storage() map[string]*gulmv1.KernelStorage {
	all := map[string]*gulmv1.KernelStorage{}
	for _, name := range c.Lockspaces() {
		if array := c.findArray(name); array != "" {
			inSync, written := readLegs(c.Kernel, array)
			all[names.KernelLockspace(name)] = &gulmv1.KernelStorage{LegsInSync: inSync, LegsWritten: written}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, note := range c.notes.Lockspaces {
		if note.Journals.Count > 0 {
			all[names.KernelLockspace(name)] = &gulmv1.KernelStorage{Journals: note.Journals.Count}
		}
	}
	return all
}

// readLegs returns the legs of an array as in gulmv1.KernelStorage. Roles come from the superblock, so unlike the names of the disks
// they are the same on all nodes. Linux shows these files without a lock, so a blocked array does not block the caller.
func readLegs(k Kernel, array string) (inSync, written uint64) {
	dir := path.Join("/sys/block", array, "md")
	entries, _ := k.ReadDir(dir) // it may just have been stopped
	for _, entry := range entries {
		if !strings.HasPrefix(entry, "dev-") {
			continue
		}
		slot, slotErr := k.ReadFile(path.Join(dir, entry, "slot"))
		state, stateErr := k.ReadFile(path.Join(dir, entry, "state"))
		if slotErr != nil || stateErr != nil {
			return 0, 0
		}
		role, err := strconv.ParseUint(slot, 10, 6)
		switch {
		case err != nil: // "none", for a spare or a failed disk
		case strings.Contains(state, "in_sync"): // it also says "faulty" while a bad block is being recorded
			inSync |= 1 << role
			written |= 1 << role
		case !strings.Contains(state, "faulty"):
			written |= 1 << role
		}
	}
	return inSync, written
}
