package kerneldlm

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"

	"lock_gulmd/client"
	"lock_gulmd/proto/gulmerr"
)

// A GFS2 that withdraws after an error leaves its lockspace with a dirty journal. Up to Linux 6.18 it first asks the other kernels
// for the replay. Later kernels neither ask nor listen: they expect the DLM to report the member as failed. So each withdrawal is
// reported as a failure, in the way that the remaining kernel has:
//
//	up to 6.12    comms/N has another nodeid while the member is removed, so that the kernel does not find it
//	6.13 to 6.17  none: the lockspace waits until the node is fenced
//	since 6.18    the member's file release_recover
//
// Removing comms/N would close the connection that the node's other lockspaces use.

// noNode is a nodeid that no node has.
const noNode = "0"

// acknowledgeWithdrawal lets a GFS2 continue that has stopped using the disk after an error, and waits until that is known.
// A repeated call changes nothing.
func (c *Controller) acknowledgeWithdrawal(name string) {
	c.Log.Error("file system has withdrawn after an error, unmount it", "lockspace", name)
	if _, err := c.Kernel.ReadFile(gfs2 + "/" + name + "/tune/withdraw_helper_timeout"); err == nil {
		return // since Linux 6.19 the site's helper answers, and 1 would say that it has failed
	}
	if err := c.Kernel.WriteFile(gfs2+"/"+name+"/lock_module/withdraw", "1"); err != nil {
		c.Log.Warn("withdrawal is not acknowledged", "lockspace", name, "err", err)
	}
}

// fileSystem returns the directory in sysfs that a GFS2 with this lockspace has.
func (s *space) fileSystem() string { return gfs2 + "/" + s.Cluster + ":" + s.name }

// hasWithdrawn reports whether the others are to replay the journal of this node, which is leaving. The uevent may be lost, and
// says so only since Linux 6.19.
func (s *space) hasWithdrawn() bool {
	if withdrawn, _ := s.Kernel.ReadFile(s.fileSystem() + "/withdraw"); withdrawn != "1" {
		return false
	}
	// Linux 6.13 to 6.17 have asked for the replay themselves, and others of their kind would wait for a needless fence. The
	// kernel does not read this lockspace's entries again.
	own := s.entry(s.Number())
	return hasReleaseRecover(s.Kernel, own) || setNodeID(s.Kernel, own, noNode)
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
func (s *space) reportWithdrawal(m client.ViewMember) error {
	if hasReleaseRecover(s.Kernel, s.entry(s.notes.Own.Number)) {
		// A killed process may have removed the entry after this write.
		if err := s.Kernel.WriteFile(s.entry(m.Number)+"/release_recover", "1"); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	if s.neededByKernel(m.Number) {
		return gulmerr.New(gulmerr.ErrInUse, "node %s has withdrawn from %s, and the replay of its journal waits for the recovery of another lockspace", m.Node, s.name)
	}
	if !slices.Contains(s.note.Hidden, m.Number) {
		s.note.Hidden = append(s.note.Hidden, m.Number)
		if err := s.save(); err != nil {
			return err
		}
	}
	if setNodeID(s.Kernel, peerDir(m.Number), noNode) {
		return nil
	}
	s.note.Hidden = slices.DeleteFunc(s.note.Hidden, func(n int) bool { return n == m.Number })
	return gulmerr.New(gulmerr.ErrWrongState, "node %s has withdrawn from %s, and this kernel can replay its journal only after a fence: "+
		"run gulm_tool expire %[1]s --reason withdrawn", m.Node, s.name)
}

// isHidden reports whether the kernel does not find a node in comms. The caller holds mu.
func (c *Controller) isHidden(number int) bool {
	for _, note := range c.notes.Lockspaces {
		if slices.Contains(note.Hidden, number) {
			return true
		}
	}
	return false
}

// showHidden undoes reportWithdrawal for the nodes that no other lockspace hides. The caller holds mu, and saves the notes.
func (s *space) showHidden() error {
	hidden := s.note.Hidden
	s.note.Hidden = nil
	for _, number := range hidden {
		if s.isHidden(number) {
			continue
		}
		if err := s.showPeer(number); err != nil {
			s.note.Hidden = hidden
			return err
		}
	}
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
