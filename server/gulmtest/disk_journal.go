package gulmtest

import (
	"fmt"
	"strings"
)

// A file system keeps a journal for each node on the shared disk. A node that changes
// something under a lock writes a record into its own journal first, and writes
// everything to its place before it releases the lock (Flush). Records of a node that
// died are not in place: what the lock protects must not be read until the journal is
// replayed. The Disk knows each record.
//
// Actors tell the truth before the servers can act on it: BeginReplay when the
// recovery was handed out, EndReplay, Unmounted and Withdrew before they are sent.

// journalBlock is what the disk knows about one journal.
type journalBlock struct {
	block            // for the story
	owner     string // boot that has it mounted, "" for none
	by        Holder // the same
	replays   bool   // a replay is under way
	replayer  Holder
	records   map[string]journalRecord // by resource
	recovered map[string]bool          // boots whose recovery the servers have accepted
	asked     int                      // how often whose replay is under way had asked for a mount; -1: may be mounting
}

type journalRecord struct {
	Holder
	mode Mode
}

// nodeIDOf names a holder's boot.
func nodeIDOf(h Holder) string { return fmt.Sprintf("%s/%d", h.Node, h.Incarnation) }

func (d *Disk) journal(jid int) *journalBlock {
	for len(d.journals) <= jid {
		d.journals = append(d.journals, &journalBlock{
			block:   block{resource: fmt.Sprintf("journal %d", len(d.journals))},
			records: map[string]journalRecord{}, recovered: map[string]bool{},
		})
	}
	return d.journals[jid]
}

// writing reports whether a boot may still be writing, as far as is proved.
func (d *Disk) writing(h Holder) bool {
	newest, said := d.reported[h.Node]
	return !d.isDead(h) && (!said || h.Incarnation > newest)
}

// claim flags a boot that begins to write into a journal that another may be writing.
func (d *Disk) claim(j *journalBlock, h Holder, does string) {
	me := nodeIDOf(h)
	if j.owner != "" && j.owner != me && d.writing(j.by) {
		d.flag(JournalShared, &j.block, h, j.by, "%v %s the journal that %v has mounted", h, does, j.by)
	}
	if j.replays && nodeIDOf(j.replayer) != me && d.writing(j.replayer) {
		d.flag(JournalShared, &j.block, h, j.replayer, "%v %s the journal that %v replays", h, does, j.replayer)
	}
}

// Mounting tells that a boot asks for a mount: from now on it may have any journal,
// whether or not it ever learns that.
func (d *Disk) Mounting(h Holder) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mounting[nodeIDOf(h)] = true
	d.asks[nodeIDOf(h)]++
	for _, j := range d.journals {
		delete(j.recovered, nodeIDOf(h))
	}
}

// Mounted tells that a boot has a journal from now on. It must be clean, unless the
// boot is the first mounter, which replays it.
func (d *Disk) Mounted(h Holder, jid int, first bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	j := d.journal(jid)
	if d.isDead(h) {
		return
	}
	j.note(h, "mounted it, first %v", first)
	d.claim(j, h, "mounted")
	for resource, r := range j.records {
		if !first {
			d.flag(GrantBeforeReplay, &j.block, h, r.Holder, "%v mounted a journal in which %v has a record of %s that was not replayed", h, r.Holder, resource)
		}
	}
	j.owner, j.by = nodeIDOf(h), h
	delete(d.mounting, j.owner)
}

// Record writes a record about a resource into the holder's journal. It returns
// ErrFenced if its machine is dead.
func (d *Disk) Record(h Holder, jid int, resource string, mode Mode) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	j := d.journal(jid)
	if d.isDead(h) {
		return fmt.Errorf("%v, journal %d: %w", h, jid, ErrFenced)
	}
	j.note(h, "wrote a record of %s", resource)
	if newest, ok := d.reported[h.Node]; ok && h.Incarnation <= newest {
		d.flag(WriteAfterFence, &j.block, h, Holder{}, "%v wrote into journal %d after its fence was said to have succeeded", h, jid)
	}
	if j.owner != nodeIDOf(h) {
		d.flag(JournalShared, &j.block, h, j.by, "%v wrote into journal %d, which %s has", h, jid, j.owner)
	}
	d.claim(j, h, "wrote into")
	j.records[resource] = journalRecord{h, mode}
	return nil
}

// Flush tells that all that the holder has changed on a resource is in its place.
// It returns ErrFenced if its machine is dead.
func (d *Disk) Flush(h Holder, jid int, resource string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	j := d.journal(jid)
	if d.isDead(h) {
		return fmt.Errorf("%v, journal %d: %w", h, jid, ErrFenced)
	}
	if j.records[resource].Holder == h {
		delete(j.records, resource)
		j.note(h, "has flushed %s", resource)
	}
	return nil
}

// Unmounted tells that a boot has stopped and has flushed all.
func (d *Disk) Unmounted(h Holder, jid int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if j := d.journal(jid); !d.isDead(h) && j.owner == nodeIDOf(h) {
		j.note(h, "unmounted it")
		j.owner = ""
	}
}

// Withdrew tells that a boot has stopped using the file system where it stood: its
// records stay, and it does not rely on any lock any more. It reports whether
// another was replaying a journal at that time.
func (d *Disk) Withdrew(h Holder, jid int) (beside bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isDead(h) {
		return false
	}
	j := d.journal(jid)
	j.note(h, "withdrew")
	if j.owner == nodeIDOf(h) {
		j.owner = ""
	}
	for _, b := range d.blocks {
		b.drop(func(x hold) bool { return nodeIDOf(x.Holder) == nodeIDOf(h) })
	}
	for _, other := range d.journals {
		beside = beside || other.replays && nodeIDOf(other.replayer) != nodeIDOf(h)
	}
	return beside
}

// BeginReplay tells that a boot replays a journal that another one left; left is ""
// for the first mounter, who replays all.
func (d *Disk) BeginReplay(h Holder, jid int, left string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	j := d.journal(jid)
	if d.isDead(h) {
		return fmt.Errorf("%v, journal %d: %w", h, jid, ErrFenced)
	}
	j.note(h, "replays what %q left", left)
	d.claim(j, h, "replays")
	if j.recovered[left] {
		d.flag(ReplayedAgain, &j.block, h, Holder{}, "%v replays what %s left in journal %d, which is replayed", h, left, jid)
	}
	j.replays, j.replayer, j.asked = true, h, d.asks[left]
	if d.mounting[left] {
		j.asked = -1
	}
	return nil
}

// EndReplay tells that a replay is over. If it is complete every record is in its
// place; otherwise another node starts over. It returns ErrFenced, and nothing is
// done, if the machine is dead.
func (d *Disk) EndReplay(h Holder, jid int, complete bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	j := d.journal(jid)
	if d.isDead(h) {
		return fmt.Errorf("%v, journal %d: %w", h, jid, ErrFenced)
	}
	if complete {
		d.claim(j, h, "has replayed")
		clear(j.records)
	}
	if j.replayer == h {
		j.replays = false
	}
	j.note(h, "ended the replay, complete %v", complete)
	return nil
}

// Recovered tells that the servers know that a boot's journal is replayed: no node
// must be asked for that again.
func (d *Disk) Recovered(jid int, left string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	j := d.journal(jid)
	j.recovered[left] = j.asked == d.asks[left]
}

// ServersForgot tells that lock servers may have lost entries of their log: they may ask again for replays of
// which they knew.
func (d *Disk) ServersForgot() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, j := range d.journals {
		clear(j.recovered)
	}
	d.serversForgot = true
}

// haveServersForgotten reports whether ServersForgot was called.
func (d *Disk) haveServersForgotten() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.serversForgot
}

// Replaying reports whether a live node is replaying a journal.
func (d *Disk) Replaying() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, j := range d.journals {
		if j.replays && !d.isDead(j.replayer) {
			return true
		}
	}
	return false
}

// Unreplayed names the records of boots that are over, "" if there are none.
func (d *Disk) Unreplayed() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var out []string
	for jid, j := range d.journals {
		for resource, r := range j.records {
			if nodeIDOf(r.Holder) != j.owner || !d.writing(r.Holder) {
				out = append(out, fmt.Sprintf("%s in journal %d by %v", resource, jid, r.Holder))
			}
		}
	}
	return strings.Join(out, ", ")
}

// RecoverersDied counts the replays that ended with their machine.
func (d *Disk) RecoverersDied() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cutReplays
}

// killReplays ends the replays of machines that are dead.
func (d *Disk) killReplays() {
	for _, j := range d.journals {
		if j.replays && d.isDead(j.replayer) {
			j.replays = false
			d.cutReplays++
		}
	}
}

// checkRecords flags a grant of what a record is about that was not replayed.
func (d *Disk) checkRecords(b *block, h Holder, mode Mode) {
	for jid, j := range d.journals {
		r, ok := j.records[b.resource]
		if !ok || r.Holder == h || mode.Compatible(r.mode) {
			continue
		}
		d.flag(GrantBeforeReplay, b, h, r.Holder, "%v was granted %v while the record of %v in journal %d is not replayed", h, mode, r.Holder, jid)
	}
}
