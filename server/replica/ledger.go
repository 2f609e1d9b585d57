package replica

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"sync"

	"lock_gulmd/internal/escape"
)

// ledger remembers, durably, which disk each peer had.
type ledger struct {
	files smallFiles
	mu    sync.Mutex
	known map[string]knownDisk
}

// knownDisk is a peer's disk as of the newest start that this server has seen.
type knownDisk struct {
	Generation string `json:"generation"`
	Starts     uint64 `json:"starts"`
	StartID    string `json:"life"`
}

func openLedger(d *disk) (*ledger, error) {
	l := &ledger{files: d.files, known: map[string]knownDisk{}}
	b, err := d.files.load(peersFile)
	if err != nil {
		return nil, err
	}
	if b == nil {
		return l, l.begin(d)
	}
	if err := json.Unmarshal(b, &l.known); err != nil {
		return nil, d.damaged("%s cannot be read: %w", peersFile, err)
	}
	return l, nil
}

// begin makes an empty ledger. If the disk has been in use that is a doubt: the disks of
// the other servers can no longer be told from copies.
func (l *ledger) begin(d *disk) error {
	last, err := d.log.LastIndex()
	if err != nil {
		return err
	}
	if last > 1 {
		d.addDoubt("%s and its copy are missing: the disks of the other servers are not known", peersFile)
	}
	return l.save()
}

// checkDisk compares a peer's disk with the known one and records its newest
// start. A refusal is a verdict other than OK; an error says that the ledger
// could not be written, and then the peer must not be let in either.
func (l *ledger) checkDisk(h hello) (verdict, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	now := knownDisk{
		Generation: hex.EncodeToString(h.Generation[:]),
		Starts:     h.Starts,
		StartID:    hex.EncodeToString(h.StartIDs[0][:]),
	}
	was, ok := l.known[h.Server]
	if ok && was == now {
		return verdict{}, nil
	}

	if ok {
		if v := compareDisks(was, now, h); v.Code != verdictOK {
			return v, nil
		}
	}

	l.known[h.Server] = now
	if err := l.save(); err != nil {
		if ok {
			l.known[h.Server] = was
		} else {
			delete(l.known, h.Server)
		}
		return verdict{}, err
	}
	return verdict{}, nil
}

// compareDisks returns a refusal if now is an old copy of the disk that was. Another
// disk is judged by the roster alone.
func compareDisks(was, now knownDisk, h hello) verdict {
	if was.Generation != now.Generation {
		return verdict{}
	}

	cure := fmt.Sprintf("; stop it and give it the right disk, or, if that is lost, an empty folder and gulm_tool server replace %s", escape.Operands(h.Server))
	old := func(format string, args ...any) verdict {
		return verdict{verdictOldDisk, fmt.Sprintf("server %s runs on a restored or copied disk (%s)%s", h.Server, fmt.Sprintf(format, args...), cure)}
	}
	if now.Starts < was.Starts {
		return old("its newest start is number %d, but start %d was seen already", now.Starts, was.Starts)
	}
	back := now.Starts - was.Starts
	if back >= uint64(len(h.StartIDs)) {
		return verdict{verdictOldDisk, fmt.Sprintf("server %s was started %d times since it was last seen, too often to tell its disk from a copy%s", h.Server, back, cure)}
	}
	if hex.EncodeToString(h.StartIDs[back][:]) != was.StartID {
		return old("it does not have the start number %d that was seen, but another one", was.Starts)
	}
	return verdict{}
}

func (l *ledger) save() error {
	return saveJSON(l.files, peersFile, l.known)
}
