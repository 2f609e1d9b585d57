package dlm

import (
	"path"
	"strconv"
	"strings"
)

// A GFS2 reads the list of journals only when it mounts, so it cannot replay one that gfs2_jadd has added since. It ignores the
// request, and stays blocked. Sysfs does not show that list, but the kernel's log tells two things about it: the first mount of a
// file system looks at every journal, and a request for a known journal is followed at once by an attempt.
//
// No other source works. A write to lock_module/recover starts the recovery of a known journal, which belongs to a healthy node.
// recover_done has the last journal of a first mount only until the next replay. In debugfs, other nodes' journals look like any unread
// inode. A read of the journal index on the disk can wait for an array that waits for this daemon.

// journalNote is what the kernel's log has said about the journals of one mount. It outlasts the log.
type journalNote struct {
	// Read: the log has been read since the mount has checked its journals.
	Read bool `json:"read,omitempty"`
	// Count is how many journals the mount knows. It is 0 unless that was the first mount.
	Count uint32 `json:"count,omitempty"`
	// Tried is one more than the highest journal that the mount has looked at.
	Tried uint32 `json:"tried,omitempty"`
	// Awaited is the highest journal whose replay the mount waits for. It is 0 also for none: every mount knows journal 0.
	Awaited uint32 `json:"awaited,omitempty"`
}

// after returns the note after the lines of the log, which it may have seen before. fsname is the table with the mount's own journal.
func (n journalNote) after(lines []string, table, fsname string) journalNote {
	for _, line := range lines {
		name, what, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(line, "gfs2: "), "fsid="), ": ")
		isRecovery := strings.HasPrefix(what, "recover generation ")
		switch {
		case name == table && strings.HasPrefix(what, "Trying to join cluster"): // the lines so far were of an earlier mount
			n = journalNote{}
		case name != fsname:
		case strings.HasPrefix(what, "jid="):
			number, _, _ := strings.Cut(strings.TrimPrefix(what, "jid="), ":")
			if journal, err := strconv.ParseUint(number, 10, 16); err == nil {
				n.Tried = max(n.Tried, uint32(journal)+1)
			}
		case strings.HasPrefix(what, "first mount done"):
			n.Count = n.Tried
		case isRecovery && strings.HasSuffix(what, " done"):
			n.Awaited = 0
		case isRecovery:
			_, number, _ := strings.Cut(what, " jid ")
			if journal, err := strconv.ParseUint(number, 10, 16); err == nil {
				n.Awaited = uint32(journal)
			}
		}
	}
	return n
}

// followJournals updates the note of a GFS2. It returns the journal that the mount waits for and does not know, 0 if there is none.
func (c *Controller) followJournals(name string, blocked bool) uint32 {
	c.mu.Lock()
	note := c.notes.Lockspaces[name]
	c.mu.Unlock()
	table := c.Cluster + ":" + name
	// A spectator tries no journal, and another mount defers its attempts until it has checked its own.
	if note == nil || c.isSpectator(table) || !c.hasStatus(table, "Journal Checked:") {
		return 0
	}
	before := note.Journals // only this goroutine changes it
	now := before
	if blocked || !before.Read {
		fsname, _ := c.Kernel.ReadFile(path.Join(gfs2, table, "fsname")) // it may just have been unmounted
		lines, err := c.Kernel.Log()
		if err != nil {
			return 0
		}
		now = before.after(lines, table, fsname)
		now.Read = true
	}
	if !blocked {
		now.Awaited = 0
	}
	if now != before {
		c.mu.Lock()
		defer c.mu.Unlock()
		note.Journals = now
		_ = c.save() // without it the next process has only the log
		return 0     // the attempt may be just about to begin, so the next poll decides
	}
	if now.Awaited < now.Tried {
		return 0
	}
	return now.Awaited
}
