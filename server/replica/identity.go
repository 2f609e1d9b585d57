package replica

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/proto/escape"
	"lock_gulmd/server/replica/internal/handshake"
	"lock_gulmd/server/replica/internal/storage"
)

// generationKey holds the disk's generation in the log store and in the store of
// term and vote, so that no part of the folder can be swapped alone.
var generationKey = []byte("gulm/generation")

// identity identifies a disk and its starts. A peer remembers the newest start ID
// that it has seen; a disk that does not have that ID among its own is another
// disk or an old copy.
type identity struct {
	Cluster      string   `json:"cluster"`
	Server       string   `json:"server"`
	Generation   string   `json:"generation"`
	Starts       uint64   `json:"starts"`
	StartIDs     []string `json:"start_ids"`    // newest first; StartIDs[0] belongs to start number Starts
	Bootstrapped bool     `json:"bootstrapped"` // the log has had entries
	Created      int64    `json:"created"`      // when the generation was drawn, unix milliseconds
	Host         string   `json:"host"`         // where that was
	Roster       Roster   `json:"roster"`       // the newest one known; without a cluster the disk is empty
	Begun        *begun   `json:"begun,omitempty"`
}

// isEmpty reports whether the disk belongs to no cluster: then it has acknowledged nothing,
// since the roster is durable before raft hears from another server.
func (id *identity) isEmpty() bool { return id.Roster.Cluster == "" }

func (id *identity) generation() (g storage.Generation) {
	b, _ := hex.DecodeString(id.Generation)
	copy(g[:], b)
	return g
}

func (id *identity) startIDs() []storage.StartID {
	out := make([]storage.StartID, len(id.StartIDs))
	for i, s := range id.StartIDs {
		b, _ := hex.DecodeString(s)
		copy(out[i][:], b)
	}
	return out
}

func (id *identity) save(f storage.SmallFiles) error {
	return storage.SaveJSON(f, identityFile, id)
}

// randomHex returns n random bytes in hexadecimal. crypto/rand never fails.
func randomHex(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b)
	return hex.EncodeToString(b)
}

// damaged returns ErrDamaged with its cause and the only safe remedy.
func (d *disk) damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s: %w; stop this server, move the directory away (keep it for analysis), %s",
		ErrDamaged, d.name, fmt.Errorf(format, args...), d.remedy)
}

// remedy says what to do after a damaged data folder has been moved away.
func (c Config) remedy() string {
	if len(c.Servers) == 1 {
		return "and put a whole copy in its place, or restore a backup with gulm_tool recover --from-file FILE; without one, bootstrap a new cluster with an empty directory and gulm_tool bootstrap"
	}
	return "start it with an empty directory and admit it with gulm_tool server replace " + escape.Operands(c.Server)
}

// bindIdentity reads the disk's identity, or gives an empty disk a new one, and
// records this start in it. Nothing is written when it returns an error.
func bindIdentity(cfg Config, d *disk) (*identity, error) {
	marks, err := d.generationMarks()
	if err != nil {
		return nil, err
	}
	id, err := d.readIdentity(marks[1])
	if err != nil {
		return nil, err
	}

	if id != nil && id.Cluster == cfg.Cluster && id.Server == cfg.Server {
		if err := id.finishBeginning(d); err != nil {
			return nil, err
		}
	}
	hasState, err := raft.HasExistingState(d.log, d.stable, d.snaps)
	if err != nil {
		return nil, err
	}

	// Without an identity the disk must hold nothing else either.
	if id == nil {
		if hasState || marks[0] != "" || marks[1] != "" {
			return nil, d.damaged("%s is missing", identityFile)
		}
		host, _ := os.Hostname() // for display only
		id = &identity{
			Cluster: cfg.Cluster, Server: cfg.Server, Generation: randomHex(len(storage.Generation{})), Created: time.Now().UnixMilli(), Host: host,
		}
		return id, id.recordStart(d)
	}

	if id.Cluster != cfg.Cluster || id.Server != cfg.Server {
		return nil, fmt.Errorf("%s belongs to server %s of cluster %s, not to server %s of cluster %s: correct the names or the directory in the configuration",
			d.name, id.Server, id.Cluster, cfg.Server, cfg.Cluster)
	}

	if err := id.Roster.checkMember(cfg); err != nil {
		return nil, err
	}
	if id.isEmpty() && hasState && !cfg.hooks.noHello {
		return nil, d.damaged("%s is older than the log", identityFile)
	}
	if !id.Bootstrapped {
		first, err := d.log.FirstIndex()
		if err != nil {
			return nil, err
		}
		snapshots, err := d.names()
		if err != nil {
			return nil, err
		}
		id.Bootstrapped = first > 0 || d.lost > 0 || len(snapshots) > 0 // from now on an empty log is a damaged one
	}
	if err := id.checkParts(d, marks); err != nil {
		return nil, err
	}
	return id, id.recordStart(d)
}

func (id *identity) wellFormed() bool {
	g, err := hex.DecodeString(id.Generation)
	ok := err == nil && len(g) == len(storage.Generation{}) && id.Starts > 0 && len(id.StartIDs) > 0 && len(id.StartIDs) <= storage.MaxStartIDs
	for _, s := range id.StartIDs {
		b, err := hex.DecodeString(s)
		ok = ok && err == nil && len(b) == len(storage.StartID{})
	}
	return ok
}

// generationMarks returns the generations stored beside term and vote, and in the
// log.
func (d *disk) generationMarks() ([2]string, error) {
	var out [2]string
	for i, s := range []raft.StableStore{d.stable, d.log} {
		b, err := s.Get(generationKey)
		if err != nil && !storage.Absent(err) {
			return out, err
		}
		out[i] = string(b)
	}
	return out, nil
}

// checkParts returns an error if the log is missing or of another disk. For term and
// vote that is a doubt: they can be made good.
func (id *identity) checkParts(d *disk, marks [2]string) error {
	if marks[1] != id.Generation && (marks[1] != "" || id.Bootstrapped) {
		return d.damaged("the log is not the one that %s knows", identityFile)
	}
	if !id.Bootstrapped {
		return nil
	}
	if marks[0] != id.Generation {
		d.addDoubt("term and vote are missing or of another disk")
	}
	return d.checkReach()
}

// checkReach returns an error if entries are missing that neither the log nor a
// snapshot holds.
func (d *disk) checkReach() error {
	first, err := d.log.FirstIndex()
	if err != nil {
		return err
	}

	newest, snap, err := d.newestSnapshot()
	if err != nil {
		return err
	}

	switch {
	case d.lost > snap.Index:
		return d.damaged("entry %d in %s cannot be read", d.lost, d.lostFile)
	case first == 0 && newest == "":
		return d.damaged("the log is empty")
	case first > snap.Index+1:
		return d.damaged("the log begins at entry %d, no snapshot covers what came before", first)
	}
	return nil
}

// recordStart adds a new start ID and, on a disk that is not yet bootstrapped,
// stores the generation in every part of the folder.
func (id *identity) recordStart(d *disk) error {
	id.Starts++
	id.StartIDs = append([]string{randomHex(len(storage.StartID{}))}, id.StartIDs...)
	id.StartIDs = id.StartIDs[:min(len(id.StartIDs), storage.MaxStartIDs)]
	if err := id.save(d.files); err != nil {
		return err
	}
	if id.Bootstrapped {
		return nil
	}
	return errors.Join(d.stable.Set(generationKey, []byte(id.Generation)), d.log.Set(generationKey, []byte(id.Generation)))
}

// verifyData checks the newest snapshot and every entry behind it before raft
// sees them: raft would fall back to an older snapshot in silence and then panic.
func (d *disk) verifyData() error {
	newest, snap, err := d.newestSnapshot()
	if err != nil {
		return err
	}
	if newest != "" {
		if err := (&storage.SnapStore{Inner: d.snaps}).Verify(newest); err != nil {
			return d.damaged("snapshot %s: %w", newest, err)
		}
	}

	// Later entries would not fit behind a log that does not belong to the snapshot.
	ends, err := d.readEnds()
	if err != nil {
		return err
	}
	if ends.apart() {
		return d.dropSupersededLog(ends)
	}
	return d.verifyLog(snap.Index)
}

func (d *disk) verifyLog(snapIndex uint64) error {
	first, err := d.log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := d.log.LastIndex()
	if err != nil {
		return err
	}

	if last == 0 {
		return nil
	}

	// Entries are numbered without gaps, and terms never decrease.
	var term uint64
	for i := max(first, snapIndex+1); i <= last; i++ {
		var l raft.Log
		if err := d.log.GetLog(i, &l); err != nil {
			return d.damaged("entry %d cannot be read: %w", i, err)
		}
		if l.Index != i || l.Term < term {
			return d.damaged("entry %d claims to be entry %d of term %d", i, l.Index, l.Term)
		}

		if err := storage.CheckEntry(&l); err != nil {
			return d.damaged("%w", err)
		}
		term = l.Term
	}
	return nil
}

func openLedger(d *disk) (*handshake.Ledger, error) {
	l := handshake.NewLedger(d.files)
	b, err := d.files.Load(handshake.PeersFile)
	if err != nil {
		return nil, err
	}
	if b == nil {
		return l, beginLedger(l, d)
	}
	if err := l.Decode(b); err != nil {
		return nil, d.damaged("%s cannot be read: %w", handshake.PeersFile, err)
	}
	return l, nil
}

// beginLedger saves an empty ledger. If the disk has been in use that is a doubt: the disks of
// the other servers can no longer be told from copies.
func beginLedger(l *handshake.Ledger, d *disk) error {
	last, err := d.log.LastIndex()
	if err != nil {
		return err
	}
	if last > 1 {
		d.addDoubt("%s and its copy are missing: the disks of the other servers are not known", handshake.PeersFile)
	}
	return l.Save()
}
