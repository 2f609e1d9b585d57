package handshake

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"lock_gulmd/proto/text"
	"lock_gulmd/server/internal/replica/storage"
)

// PeersFile is the name of the ledger in the data directory.
const PeersFile = "peers.json"

// Ledger remembers, durably, which disk each peer had.
type Ledger struct {
	files storage.SmallFiles
	mu    sync.Mutex
	known map[string]KnownDisk
}

// KnownDisk is a peer's disk as of the newest start that this server has seen.
type KnownDisk struct {
	Generation string `json:"generation"`
	Starts     uint64 `json:"starts"`
	StartID    string `json:"life"`
}

// NewLedger returns an empty ledger that is saved in files.
func NewLedger(files storage.SmallFiles) *Ledger {
	return &Ledger{files: files, known: map[string]KnownDisk{}}
}

// Decode takes the content of the ledger's file.
func (l *Ledger) Decode(b []byte) error {
	if err := json.Unmarshal(b, &l.known); err != nil {
		return err
	}
	if l.known == nil {
		return errors.New("it has null in the place of the peers")
	}
	return nil
}

// CheckDisk compares a peer's disk with the known one and records its newest
// start. A refusal is a verdict other than OK; an error says that the ledger
// could not be written, and then the peer must not be let in either.
func (l *Ledger) CheckDisk(h Hello) (Verdict, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	now := KnownDisk{
		Generation: hex.EncodeToString(h.Generation[:]),
		Starts:     h.Starts,
		StartID:    hex.EncodeToString(h.StartIDs[0][:]),
	}
	was, ok := l.known[h.Server]
	if ok && was == now {
		return Verdict{}, nil
	}

	if ok {
		if v := CompareDisks(was, now, h); v.Code != VerdictOK {
			return v, nil
		}
	}

	l.known[h.Server] = now
	if err := l.Save(); err != nil {
		if ok {
			l.known[h.Server] = was
		} else {
			delete(l.known, h.Server)
		}
		return Verdict{}, err
	}
	return Verdict{}, nil
}

// CompareDisks returns a refusal if now is an old copy of the disk that was. Another
// disk is judged by the roster alone.
func CompareDisks(was, now KnownDisk, h Hello) Verdict {
	if was.Generation != now.Generation {
		return Verdict{}
	}

	cure := fmt.Sprintf("; stop it and give it the right disk, or, if that is lost, an empty directory and gulm_tool server replace %s", text.Operands(h.Server))
	old := func(format string, args ...any) Verdict {
		return Verdict{VerdictOldDisk, fmt.Sprintf("server %s runs on a restored or copied disk (%s)%s", h.Server, fmt.Sprintf(format, args...), cure)}
	}
	if now.Starts < was.Starts {
		return old("its newest start is number %d, but start %d was seen already", now.Starts, was.Starts)
	}
	back := now.Starts - was.Starts
	if back >= uint64(len(h.StartIDs)) {
		return Verdict{VerdictOldDisk, fmt.Sprintf("server %s was started %d times since it was last seen, too often to tell its disk from a copy%s", h.Server, back, cure)}
	}
	if hex.EncodeToString(h.StartIDs[back][:]) != was.StartID {
		return old("it does not have the start number %d that was seen, but another one", was.Starts)
	}
	return Verdict{}
}

// Save returns when the ledger is durable.
func (l *Ledger) Save() error {
	return storage.SaveJSON(l.files, PeersFile, l.known)
}

// Len returns the number of peers whose disks are known.
func (l *Ledger) Len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.known)
}
