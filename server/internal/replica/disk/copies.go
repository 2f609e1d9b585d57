package disk

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/storage"
)

// CopiedFiles keeps a copy of each small file beside term and vote, where it has a
// checksum and its room is reserved.
type CopiedFiles struct {
	Inner  storage.SmallFiles
	Stable raft.StableStore
}

var _ storage.SmallFiles = CopiedFiles{}

// Load implements smallFiles. The copy is preferred: damage to it would have shown.
func (f CopiedFiles) Load(name string) ([]byte, error) {
	file, saved, err := f.loadBoth(name)
	if saved != nil {
		return saved, err
	}
	return file, err
}

// loadBoth returns the file and its copy, each nil if it is missing.
func (f CopiedFiles) loadBoth(name string) (file, saved []byte, err error) {
	if file, err = f.Inner.Load(name); err != nil {
		return nil, nil, err
	}
	saved, err = f.Stable.Get(CopyKey(name))
	if err != nil && storage.Absent(err) {
		return file, nil, nil
	}
	return file, saved, err
}

// Save implements smallFiles. The copy is written first, so it is never the older one.
// Without room for the file the copy is enough.
func (f CopiedFiles) Save(name string, data []byte) error {
	if err := f.Stable.Set(CopyKey(name), data); err != nil {
		return err
	}
	if err := f.Inner.Save(name, data); err != nil && !storage.IsFull(err) {
		return err
	}
	return nil
}

// CopyKey returns the key of the copy of a small file.
func CopyKey(name string) []byte { return []byte("gulm/" + name) }

// addDoubt notes what this disk may have forgotten.
func (d *Disk) addDoubt(format string, args ...any) {
	d.Doubts = append(d.Doubts, fmt.Sprintf(format, args...))
}

// ReadIdentity returns the identity of a disk whose log has the given generation: from
// identity.json or, if that is missing, damaged or of another disk, from its copy. It
// returns nil for a disk without one.
func (d *Disk) ReadIdentity(logGeneration string) (*Identity, error) {
	file, saved, err := d.Files.loadBoth(IdentityFile)
	if err != nil || file == nil && saved == nil {
		return nil, err
	}

	fromFile, fromCopy := ParseIdentity(file), ParseIdentity(saved)
	ofLog := func(id *Identity) bool {
		return id != nil && (logGeneration == "" || id.Generation == logGeneration)
	}
	switch {
	case ofLog(fromCopy) && ofLog(fromFile) && fromFile.continues(fromCopy):
		d.addDoubt("term and vote are those of start %d, the newest start is %d", fromCopy.Starts, fromFile.Starts)
		return fromFile, nil
	case ofLog(fromCopy):
		if !bytes.Equal(file, saved) {
			d.repairs = append(d.repairs, IdentityFile)
		}
		return fromCopy, nil
	case fromFile != nil:
		return fromFile, nil
	case fromCopy != nil:
		return fromCopy, nil
	}
	return nil, d.Damaged("%s cannot be read, or is of a build before the first release", IdentityFile)
}

// ParseIdentity returns nil if raw is no complete identity.
func ParseIdentity(raw []byte) *Identity {
	id := &Identity{}
	if err := json.Unmarshal(raw, id); err != nil || !id.wellFormed() {
		return nil
	}
	return id
}

// continues reports whether id is the identity of the same disk after further starts.
func (id *Identity) continues(older *Identity) bool {
	back := id.Starts - older.Starts
	return id.Starts > older.Starts && back < uint64(len(id.StartIDs)) && id.StartIDs[back] == older.StartIDs[0]
}

// RepairVote completes the doubts of this disk with signs that term and vote are lost, or
// older than the rest of the folder. If there are any doubts it stores the newest term
// known, with a vote for no server, so that this server cannot vote twice in it, and logs
// the doubts.
func (d *Disk) RepairVote(log *slog.Logger, id *Identity) error {
	for _, name := range d.repairs {
		log.Warn("damaged or missing file restored from its copy", slog.String("dir", d.Name), slog.String("file", name))
	}

	var terms [2]uint64
	for i, key := range []string{storage.TermKey, storage.VoteTermKey} {
		v, err := d.Stable.GetUint64([]byte(key))
		if err != nil && !storage.Absent(err) {
			return err
		}
		terms[i] = v
	}
	ends, err := d.ReadEnds()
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
	if len(d.Doubts) == 0 {
		return nil
	}

	term = max(term, voted, newest)
	log.Warn("disk may have forgotten votes or entries", slog.String("dir", d.Name), slog.Any("reason", d.Doubts), slog.Uint64("term", term))
	return errors.Join(
		storage.StoreVote(d.Stable, term, election.UnknownVote),
		d.Stable.SetUint64([]byte(storage.TermKey), term),
		d.Stable.Set(GenerationKey, []byte(id.Generation)),
	)
}
