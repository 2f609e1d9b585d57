package dlm

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"

	"lock_gulmd/client/machine"
	"lock_gulmd/proto/host"
)

// notesFile is in the run folder.
const notesFile = "kernel.json"

// notes are what the next process must know of the kernel and cannot read there.
type notes struct {
	// Incarnation is that of this node, Own what the kernel was told of it.
	Incarnation uint64 `json:"incarnation"`
	Own         own    `json:"own"`
	// AddingOwn: this node's entry in comms may be incomplete. No lockspace has started with it.
	AddingOwn bool `json:"adding_own,omitempty"`
	// FailedSession is the session in which the machine has asked for its fence, 0 for none. The request ends with that session.
	// FailsAfter is a silence after which the servers must have expired it.
	FailedSession uint64        `json:"failed_session,omitempty"`
	FailsAfter    time.Duration `json:"fails_after,omitempty"`
	// Peers are the entries in comms, by number of the node.
	Peers      map[int]*peer         `json:"peers"`
	Lockspaces map[string]*spaceNote `json:"lockspaces"`
}

// own is this node.
type own struct {
	Number    int      `json:"number"`
	Addresses []string `json:"addresses"`
	// DLM says how the kernel shares its locks.
	DLM machine.KernelDLM `json:"dlm"`
}

// peer is an entry in comms.
type peer struct {
	Incarnation uint64   `json:"incarnation"`
	Addresses   []string `json:"addresses,omitempty"`
	// Failed: it is to be removed before a lockspace goes on without the node.
	Failed bool `json:"failed,omitempty"`
	// Answered are the addresses on which it has answered a ping while both nodes were members of a lockspace, and still
	// are.
	Answered []string `json:"answered,omitempty"`
	// silent is for how long it has not answered since on each of them.
	silent map[string]time.Duration
}

// run says whether the kernel uses a lockspace.
type run string

const (
	stopped  run = "stopped"
	starting run = "starting" // 1 is being written to control
	running  run = "running"
	stopping run = "stopping" // 0 is being written to control, or the kernel's thread is awaited
)

// spaceNote is what is known of a lockspace of the kernel.
type spaceNote struct {
	// Mount differs each time that the kernel joins the lockspace. It is saved before the join is answered, and 0 in a note of release 0.5.0.
	Mount uint64 `json:"mount,omitempty"`
	// Joining and Leaving: the kernel waits for event_done.
	Joining bool `json:"joining,omitempty"`
	Leaving bool `json:"leaving,omitempty"`
	// Canceled: the join is given up, so the views are to be left and the kernel is to be refused.
	Canceled bool `json:"canceled,omitempty"`
	// Left: the views have been left, so only the kernel is to be told.
	Left bool `json:"left,omitempty"`
	// Withdrawn: the others have to recover what the node leaves.
	Withdrawn bool `json:"withdrawn,omitempty"`

	Run run `json:"run"`
	// Started is the view in which the kernel was started last. It is saved before the start, so the kernel has no member that joined later.
	Started uint64 `json:"started,omitempty"`
	// Unread is that start, until a stop has made sure that the kernel has read it. It is nil while Run is stopped.
	Unread *unreadStart `json:"unread,omitempty"`
	// Generation is the number of that start, if the lock servers manage the locks.
	Generation uint32 `json:"generation,omitempty"`
	// Slots: when the kernel stopped last, it knew the slots of the members.
	Slots bool `json:"slots,omitempty"`
	// OldSlots: it knew at least those of the members that are Recovered.
	OldSlots bool `json:"old_slots,omitempty"`
	// Slotless: the user of the lockspace is known to recover a failed member without its slot. It is never reset.
	Slotless bool `json:"slotless,omitempty"`
	// Members are the entries in nodes.
	Members []member `json:"members,omitempty"`
	// Kept are former members without a slot, whose entry in comms must stand until the kernel has removed them.
	Kept []member `json:"kept,omitempty"`
	// Unreported are the numbers of withdrawn members that the kernel must not find in comms when it removes them.
	Unreported []int `json:"unreported,omitempty"`
	// Hiding: their entries may have another nodeid. At most one lockspace hides, and no other one starts meanwhile.
	Hiding bool `json:"hiding,omitempty"`
	// Journals are those of a GFS2.
	Journals journalNote `json:"journals,omitzero"`
}

// newSpaceNote returns the note of a lockspace that the kernel has begun to join.
func newSpaceNote() *spaceNote {
	return &spaceNote{Mount: max(rand.Uint64(), 1), Joining: true, Run: stopped}
}

// member is a member of a lockspace. Another one of the same number takes its place.
type member struct {
	Number      int    `json:"number"`
	Incarnation uint64 `json:"incarnation"`
	Joined      uint64 `json:"joined"`
	// Known: the kernel has been started with it. Recovered: it was there when a recovery finished, so it can
	// have a journal.
	Known     bool `json:"known,omitempty"`
	Recovered bool `json:"recovered,omitempty"`
}

// is reports whether a member of a view is this one.
func (m *member) is(v machine.ViewMember) bool {
	return m.Number == v.Number && m.Incarnation == v.Incarnation && m.Joined == v.Joined
}

// readNotes reads what the process before has left. After a boot there is nothing.
func readNotes(dir string) (*notes, error) {
	n := &notes{}
	data, err := host.ReadFile(filepath.Join(dir, notesFile), host.MaxState)
	switch {
	case err == nil:
		err = json.Unmarshal(data, n)
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	}
	if n.Peers == nil {
		n.Peers = map[int]*peer{}
	}
	if n.Lockspaces == nil {
		n.Lockspaces = map[string]*spaceNote{}
	}
	if hasNil(n.Peers) || hasNil(n.Lockspaces) {
		err = errors.New(notesFile + " has null in the place of a peer or a lockspace")
	}
	return n, err
}

func hasNil[K comparable, V any](m map[K]*V) bool {
	return slices.Contains(slices.Collect(maps.Values(m)), nil)
}

// save writes the notes.
func (n *notes) save(dir string) error {
	data, err := json.Marshal(n)
	if err != nil {
		return err
	}
	return host.ReplaceFile(filepath.Join(dir, notesFile), data)
}
