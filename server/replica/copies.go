package replica

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/replica/internal/election"
	"lock_gulmd/server/replica/internal/storage"
)

// copiedFiles keeps a copy of each small file beside term and vote, where it has a
// checksum and its room is reserved.
type copiedFiles struct {
	inner  storage.SmallFiles
	stable raft.StableStore
}

var _ storage.SmallFiles = copiedFiles{}

// Load implements smallFiles. The copy is preferred: damage to it would have shown.
func (f copiedFiles) Load(name string) ([]byte, error) {
	file, saved, err := f.loadBoth(name)
	if saved != nil {
		return saved, err
	}
	return file, err
}

// loadBoth returns the file and its copy, each nil if it is missing.
func (f copiedFiles) loadBoth(name string) (file, saved []byte, err error) {
	if file, err = f.inner.Load(name); err != nil {
		return nil, nil, err
	}
	saved, err = f.stable.Get(copyKey(name))
	if err != nil && storage.Absent(err) {
		return file, nil, nil
	}
	return file, saved, err
}

// Save implements smallFiles. The copy is written first, so it is never the older one.
// Without room for the file the copy is enough.
func (f copiedFiles) Save(name string, data []byte) error {
	if err := f.stable.Set(copyKey(name), data); err != nil {
		return err
	}
	if err := f.inner.Save(name, data); err != nil && !storage.IsFull(err) {
		return err
	}
	return nil
}

func copyKey(name string) []byte { return []byte("gulm/" + name) }

// addDoubt notes what this disk may have forgotten.
func (d *disk) addDoubt(format string, args ...any) {
	d.doubts = append(d.doubts, fmt.Sprintf(format, args...))
}

// readIdentity returns the identity of a disk whose log has the given generation: from
// identity.json or, if that is missing, damaged or of another disk, from its copy. It
// returns nil for a disk without one.
func (d *disk) readIdentity(logGeneration string) (*identity, error) {
	file, saved, err := d.files.loadBoth(identityFile)
	if err != nil || file == nil && saved == nil {
		return nil, err
	}

	fromFile, fromCopy := parseIdentity(file), parseIdentity(saved)
	ofLog := func(id *identity) bool {
		return id != nil && (logGeneration == "" || id.Generation == logGeneration)
	}
	switch {
	case ofLog(fromCopy) && ofLog(fromFile) && fromFile.continues(fromCopy):
		d.addDoubt("term and vote are those of start %d, the newest start is %d", fromCopy.Starts, fromFile.Starts)
		return fromFile, nil
	case ofLog(fromCopy):
		if !bytes.Equal(file, saved) {
			d.repairs = append(d.repairs, identityFile)
		}
		return fromCopy, nil
	case fromFile != nil:
		return fromFile, nil
	case fromCopy != nil:
		return fromCopy, nil
	}
	return nil, d.damaged("%s cannot be read, or is of a build before the first release", identityFile)
}

// parseIdentity returns nil if raw is no complete identity.
func parseIdentity(raw []byte) *identity {
	id := &identity{}
	if err := json.Unmarshal(raw, id); err != nil || !id.wellFormed() {
		return nil
	}
	return id
}

// continues reports whether id is the identity of the same disk after further starts.
func (id *identity) continues(older *identity) bool {
	back := id.Starts - older.Starts
	return id.Starts > older.Starts && back < uint64(len(id.StartIDs)) && id.StartIDs[back] == older.StartIDs[0]
}

// repairVote completes the doubts of this disk with signs that term and vote are lost, or
// older than the rest of the folder. If there are any doubts it stores the newest term
// known, with a vote for no server, so that this server cannot vote twice in it, and logs
// the doubts.
func (d *disk) repairVote(log *slog.Logger, id *identity) error {
	for _, name := range d.repairs {
		log.Warn("damaged or missing file restored from its copy", slog.String("dir", d.name), slog.String("file", name))
	}

	var terms [2]uint64
	for i, key := range []string{storage.TermKey, storage.VoteTermKey} {
		v, err := d.stable.GetUint64([]byte(key))
		if err != nil && !storage.Absent(err) {
			return err
		}
		terms[i] = v
	}
	ends, err := d.readEnds()
	if err != nil {
		return err
	}

	term, voted, newest := terms[0], terms[1], ends.newestTerm()
	if ends.apart() {
		d.addDoubt("the log, which ends at entry %d, does not belong to the newest snapshot, which is of entry %d", ends.last, ends.snapIndex)
	}
	if term < newest {
		d.addDoubt("the stored term is %d, but the newest entry is of term %d", term, newest)
	}
	if voted > term {
		d.addDoubt("the stored term is %d, but the last vote was in term %d", term, voted)
	}
	if len(d.doubts) == 0 {
		return nil
	}

	term = max(term, voted, newest)
	log.Warn("disk may have forgotten votes or entries", slog.String("dir", d.name), slog.Any("reason", d.doubts), slog.Uint64("term", term))
	return errors.Join(
		storage.StoreVote(d.stable, term, election.UnknownVote),
		d.stable.SetUint64([]byte(storage.TermKey), term),
		d.stable.Set(generationKey, []byte(id.Generation)),
	)
}

// ends are where the log and the newest snapshot end; zeros for those that there are not.
type ends struct {
	first, last, lastTerm uint64 // of the log
	snapIndex, snapTerm   uint64
	termThere             uint64 // of the log's entry snapIndex, 0 if it has none
}

func (d *disk) readEnds() (e ends, err error) {
	if e.first, err = d.log.FirstIndex(); err != nil {
		return e, err
	}
	if e.last, err = d.log.LastIndex(); err != nil {
		return e, err
	}
	_, snap, err := d.newestSnapshot()
	if err != nil {
		return e, err
	}
	e.snapTerm, e.snapIndex = snap.Term, snap.Index

	if e.lastTerm, err = d.termAt(e.last); err == nil {
		e.termThere, err = d.termAt(e.snapIndex)
	}
	return e, err
}

// termAt returns the term of the log's entry index, 0 if there is none.
func (d *disk) termAt(index uint64) (uint64, error) {
	var l raft.Log
	if err := d.log.GetLog(index, &l); err != nil && !storage.Absent(err) {
		return 0, d.damaged("entry %d cannot be read: %w", index, err)
	}
	return l.Term, nil
}

func (e ends) newestTerm() uint64 { return max(e.lastTerm, e.snapTerm) }

// apart reports whether the log ends before the newest snapshot or contradicts it. That is
// what remains if the process ends while it takes over a snapshot from another server, or
// of an old copy.
func (e ends) apart() bool {
	return e.last > 0 && (e.last < e.snapIndex || e.lastTerm < e.snapTerm || e.termThere != 0 && e.termThere != e.snapTerm)
}
