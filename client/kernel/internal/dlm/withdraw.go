package dlm

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"

	"lock_gulmd/client/machine"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
)

// A GFS2 that withdraws after an error leaves its lockspace with a dirty journal. Up to Linux 6.18 it first asks the other kernels
// for the replay. Later kernels neither ask nor listen: they expect the DLM to report the member as failed. So if either kernel
// is such a later one, the withdrawal is reported as a failure, in the way that the remaining kernel has:
//
//	up to 6.12    comms/N has another nodeid while the member is removed, so that the kernel does not find it
//	6.13 to 6.17  none: the lockspace waits until the node is fenced
//	since 6.18    the member's file release_recover
//
// Vendors backport these changes, so the code tests for the files and never for a version.
// Removing comms/N would close the connection that the node's other lockspaces use.

// noNode is a nodeid that no node has.
const noNode = "0"

// journalOf returns the journal of a member without that mark.
func journalOf(m machine.ViewMember) int {
	journal, _ := names.UnmarkJournal(m.Journal)
	return journal
}

// asksForReport reports whether a member has marked its journal.
func asksForReport(m machine.ViewMember) bool {
	_, marked := names.UnmarkJournal(m.Journal)
	return marked
}

// hasNewGFS2 reports whether a file system withdraws in the way of Linux 6.19.
func (c *Controller) hasNewGFS2(table string) bool {
	_, err := c.Kernel.ReadFile(gfs2 + "/" + table + "/tune/withdraw_helper_timeout")
	return err == nil
}

// askForReport marks this member's journal before it withdraws, if its kernel relies on the others' DLM.
func (s *space) askForReport() {
	s.mu.Lock()
	asked := s.note.Withdrawn
	s.mu.Unlock()
	if !asked && !s.hasNewGFS2(s.table()) {
		return
	}
	journal, _ := s.journal()
	// No view has number 0, so this confirms nothing. It fails only if the membership or the session has ended, and LeaveViews follows.
	_ = s.views.ConfirmView(s.ctx, machine.View{Phase: machine.ViewReady}, names.MarkJournal(journal))
}

// acknowledgeWithdrawal lets a GFS2 continue that has stopped using the disk after an error, and waits until that is known.
// A repeated call changes nothing.
func (c *Controller) acknowledgeWithdrawal(name string) {
	c.Log.Error("file system has withdrawn after an error, unmount it", "lockspace", name)
	if c.hasNewGFS2(name) {
		return // since Linux 6.19 the site's helper answers, and 1 would say that it has failed
	}
	if err := c.Kernel.WriteFile(gfs2+"/"+name+"/lock_module/withdraw", "1"); err != nil {
		c.Log.Warn("withdrawal is not acknowledged", "lockspace", name, "err", err)
	}
}

// table returns the name of a GFS2 with this lockspace.
func (s *space) table() string { return s.Cluster + ":" + s.name }

// fileSystem returns the directory in sysfs that a GFS2 with this lockspace has.
func (s *space) fileSystem() string { return gfs2 + "/" + s.table() }

// hasWithdrawn reports whether the others are to replay the journal of this node, which is leaving. The uevent may be lost, and
// says so only since Linux 6.19.
func (s *space) hasWithdrawn() bool {
	withdrawn, _ := s.Kernel.ReadFile(s.fileSystem() + "/withdraw")
	return withdrawn == "1"
}

func hasReleaseRecover(k Kernel, entry string) bool {
	_, err := k.ReadFile(entry + "/release_recover")
	return err == nil
}

// setNodeID reports whether the kernel has taken a nodeid. Since Linux 6.13 it ignores the write.
func setNodeID(k Kernel, dir, id string) bool {
	if k.WriteFile(dir+"/nodeid", id) != nil {
		return false
	}
	now, err := k.ReadFile(dir + "/nodeid")
	return err == nil && now == id
}

// reportWithdrawal makes the kernel take a member that has withdrawn for a failed one at its next start. The caller holds mu.
func (s *space) reportWithdrawal(m machine.ViewMember) error {
	if hasReleaseRecover(s.Kernel, s.entry(s.notes.Own.Number)) {
		// A killed process may have removed the entry after this write.
		if err := s.Kernel.WriteFile(s.entry(m.Number)+"/release_recover", "1"); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	if slices.Contains(s.note.Unreported, m.Number) {
		return nil
	}
	if !setNodeID(s.Kernel, s.entry(m.Number), noNode) { // a test, with an entry that the kernel does not read again
		return gulmerr.New(gulmerr.ErrWrongState, "node %s has withdrawn from %s, and this kernel can replay its journal only after a fence: "+
			"run gulm_tool expire --reason withdrawn %s", m.Node, s.name, text.Operands(m.Node))
	}
	s.note.Unreported = append(s.note.Unreported, m.Number)
	return s.save()
}

// errNotYet: the kernel may be removing members of another lockspace. That ends when all its members have answered, which stopped
// kernels do, too, or when it is stopped. So lockspaces never wait for each other in a cycle.
var errNotYet = errors.New("another lockspace is starting")

// hide hides the withdrawn members just before a start. Any other lockspace that removed such a node meanwhile would report it as
// failed, perhaps without a slot. The caller holds mu.
func (s *space) hide() error {
	for name, note := range s.notes.Lockspaces {
		if name != s.name && (note.Hiding || len(s.note.Unreported) > 0 && s.isStarting(name, note)) {
			return errNotYet
		}
	}
	if len(s.note.Unreported) == 0 {
		return nil
	}
	s.note.Hiding = true
	if err := s.save(); err != nil {
		return err
	}
	for _, number := range s.note.Unreported {
		if err := s.Kernel.WriteFile(peerDir(number)+"/nodeid", noNode); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// isStarting reports whether the kernel was started and may not have removed the former members yet. The caller holds mu.
func (c *Controller) isStarting(name string, note *spaceNote) bool {
	status, err := c.recoverStatus(name)
	return note.Run != stopped && err == nil && status&membersDone == 0
}

// isHidden reports whether the kernel does not find a node in comms. The caller holds mu.
func (c *Controller) isHidden(number int) bool {
	for _, note := range c.notes.Lockspaces {
		if note.Hiding && slices.Contains(note.Unreported, number) {
			return true
		}
	}
	return false
}

// show undoes hide. The caller holds mu, and saves the notes.
func (s *space) show() error {
	if !s.note.Hiding {
		return nil
	}
	for _, number := range s.note.Unreported {
		if err := s.showPeer(number); err != nil {
			return err
		}
	}
	s.note.Hiding = false
	return nil
}

// showPeer gives an entry in comms its nodeid again, if it exists.
func (c *Controller) showPeer(number int) error {
	if err := c.Kernel.WriteFile(peerDir(number)+"/nodeid", strconv.Itoa(number)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// removePeer removes an entry in comms. The kernel closes the connection to its nodeid. The caller holds mu.
func (c *Controller) removePeer(number int) error {
	if c.isHidden(number) {
		if err := c.showPeer(number); err != nil {
			return err
		}
	}
	return c.rmdir(peerDir(number))
}

func peerDir(number int) string { return fmt.Sprint(comms, "/", number) }
