package dlm

import (
	"errors"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
)

// The creator of a lockspace decides for its whole life what the DLM does with the slot of a failed member:
//
//	GFS2          replays the journal with that number
//	Cluster MD    resynchronizes from the bitmap with that number
//	OCFS2         only logs it, and finds the journal by the node ID
//	applications  are not told of failures
//
// The recovery of the locks uses no slots, and it collects those of the remaining members anew.

// miscDevices has an entry dlm_NAME for each lockspace that an application has created or opened.
const miscDevices = "/sys/class/misc"

// Cluster MD and OCFS2 name their lockspaces by a UUID, each in its own format.
var (
	arrayName  = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
	volumeName = regexp.MustCompile(`^[0-9A-F]{32}$`)
)

// noteSlotless records that the lockspace needs no slots, once the kernel shows that. The evidence disappears before the lockspace does.
func (s *space) noteSlotless() error {
	s.mu.Lock()
	note := *s.note
	s.mu.Unlock()
	if note.Joining { // if the join is refused and this process is killed, the next creator inherits the note
		return nil
	}
	if note.Slotless || !s.isSlotless() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.note.Slotless = true
	return s.save()
}

// isSlotless reports whether the kernel shows that OCFS2 or an application has created the lockspace. It waits for no disk and
// no file system. GFS2 and Cluster MD are ruled out first, since applications can open their lockspaces.
func (s *space) isSlotless() bool {
	if _, err := s.Kernel.ReadDir(s.fileSystem()); !errors.Is(err, fs.ErrNotExist) { // it is there from before the join until after the leave
		return false
	}
	if arrayName.MatchString(s.name) {
		return false
	}
	return s.exists(miscDevices+"/dlm_"+s.name) || s.hasOCFS2Thread()
}

// hasOCFS2Thread looks for the downconvert thread, which OCFS2 starts before it joins. The name is too long for a process to take.
// Linux shows it in full since 5.17. Sysfs has no UUID of an OCFS2, and debugfs is optional.
func (s *space) hasOCFS2Thread() bool {
	if !volumeName.MatchString(s.name) {
		return false
	}
	view := s.view().Number
	if s.scanned == view { // a waiting lockspace comes here ten times a second
		return false
	}
	s.scanned = view
	entries, _ := s.Kernel.ReadDir("/proc") // without them the use stays unknown
	return slices.ContainsFunc(entries, func(pid string) bool {
		if _, err := strconv.Atoi(pid); err != nil {
			return false
		}
		thread, _ := s.Kernel.ReadFile("/proc/" + pid + "/comm") // it may have exited
		return thread == "ocfs2dc-"+s.name
	})
}
