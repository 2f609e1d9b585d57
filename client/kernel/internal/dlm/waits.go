package dlm

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"lock_gulmd/client/kernel/internal/nodewait"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/names"
)

// Waits of the whole machine.
var (
	waitControl   = nodewait.Key{Kind: machine.WaitDLM, Cause: "control"}
	waitSCTP      = nodewait.Key{Kind: machine.WaitDLM, Cause: "sctp"}
	waitFailed    = nodewait.Key{Kind: machine.WaitRestart, Cause: "failed"}
	waitAddresses = nodewait.Key{Kind: machine.WaitRestart, Cause: "addresses"}
	waitUevents   = nodewait.Key{Kind: machine.WaitKernelLockspace, Cause: "uevents"}
)

// Causes of the waits of one lockspace.
const (
	causeStep         = "step"
	causeLeave        = "leave"
	causeThread       = "thread"
	causeEntry        = "entry"
	causeUncontrolled = "uncontrolled"
	causeFileSystem   = "file system"
)

func spaceWait(kind machine.WaitKind, name, cause string) nodewait.Key {
	return nodewait.Key{Kind: kind, Lockspace: names.KernelLockspace(name), Cause: cause}
}

// pollWaits reports the waits that begin or end without a uevent. before is the result of the last call.
func (c *Controller) pollWaits(before map[nodewait.Key]string) map[nodewait.Key]string {
	now := c.entryWaits()
	tables, _ := c.Kernel.ReadDir(gfs2) // it is missing while there is no GFS2
	for _, table := range tables {
		_, name, _ := strings.Cut(table, ":") // behind the name of the cluster
		isSet := func(file string) bool {
			value, _ := c.Kernel.ReadFile(path.Join(gfs2, table, file)) // it may just have been unmounted
			return value == "1"
		}
		blocked := isSet("lock_module/block")
		unknown := c.followJournals(name, blocked)
		switch {
		case isSet("withdraw"):
			now[spaceWait(machine.WaitWithdrawn, name, causeFileSystem)] = "GFS2 has withdrawn after an error"
		case unknown > 0:
			now[spaceWait(machine.WaitCannotReplay, name, causeFileSystem)] = fmt.Sprintf("GFS2 waits for the replay of journal %d, which did not exist when this node mounted", unknown)
		case blocked:
			// The view is ready by then: the DLM has recovered, and only the file system knows of its journals.
			now[spaceWait(machine.WaitRecovery, name, causeFileSystem)] = "GFS2 blocks new locks until the journals of failed nodes are replayed"
		}
	}
	for _, name := range c.uncontrolled() {
		now[spaceWait(machine.WaitDLM, name, causeUncontrolled)] = "the lockspace is older than the node daemon, which does not control it"
	}
	if _, err := c.Kernel.ReadDir(dlmConfig); errors.Is(err, fs.ErrNotExist) { // the module was unloaded
		c.Waits.Clear(waitControl)
	}

	for key, text := range now {
		c.Waits.Set(key, text)
	}
	for key := range before {
		if _, still := now[key]; !still {
			c.Waits.Clear(key)
		}
	}
	return now
}

// uncontrolled returns the lockspaces that restore has found without a note, and that the kernel still has.
func (c *Controller) uncontrolled() (names []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range c.foreign {
		if c.notes.Lockspaces[name] == nil && c.exists(path.Join(lockspaces, name)) {
			names = append(names, name)
		}
	}
	c.foreign = names
	return names
}
