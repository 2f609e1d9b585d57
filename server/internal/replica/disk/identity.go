package disk

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/proto/text"
	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/storage"
)

// GenerationKey holds the disk's generation in the log store and in the store of
// term and vote, so that no part of the folder can be swapped alone.
var GenerationKey = []byte("gulm/generation")

// Identity identifies a disk and its starts. A peer remembers the newest start ID
// that it has seen; a disk that does not have that ID among its own is another
// disk or an old copy.
type Identity struct {
	Cluster      string           `json:"cluster"`
	Server       string           `json:"server"`
	Generation   string           `json:"generation"`
	Starts       uint64           `json:"starts"`
	StartIDs     []string         `json:"start_ids"`    // newest first; StartIDs[0] belongs to start number Starts
	Bootstrapped bool             `json:"bootstrapped"` // the log has had entries
	Created      int64            `json:"created"`      // when the generation was drawn, unix milliseconds
	Host         string           `json:"host"`         // where that was
	Roster       handshake.Roster `json:"roster"`       // the newest one known; without a cluster the disk is empty
	Begun        *Begun           `json:"begun,omitempty"`
	// Newcomer is set from when the disk joins a running cluster until it has first caught up; see election.Standing.Newcomer.
	Newcomer bool `json:"newcomer,omitempty"`
}

// IsEmpty reports whether the disk belongs to no cluster: then it has acknowledged nothing,
// since the roster is durable before raft hears from another server.
func (id *Identity) IsEmpty() bool { return id.Roster.Cluster == "" }

// RawGeneration returns Generation as bytes.
func (id *Identity) RawGeneration() (g storage.Generation) {
	b, _ := hex.DecodeString(id.Generation)
	copy(g[:], b)
	return g
}

// RawStartIDs returns StartIDs as bytes.
func (id *Identity) RawStartIDs() []storage.StartID {
	out := make([]storage.StartID, len(id.StartIDs))
	for i, s := range id.StartIDs {
		b, _ := hex.DecodeString(s)
		copy(out[i][:], b)
	}
	return out
}

// Save returns when the identity is durable.
func (id *Identity) Save(f storage.SmallFiles) error {
	return storage.SaveJSON(f, IdentityFile, id)
}

// RandomHex returns n random bytes in hexadecimal. crypto/rand never fails.
func RandomHex(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b)
	return hex.EncodeToString(b)
}

// Damaged returns ErrDamaged with its cause and the only safe remedy.
func (d *Disk) Damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s: %w; stop this server, move the directory away (keep it for analysis), %s",
		ErrDamaged, d.Name, fmt.Errorf(format, args...), d.remedy)
}

// BindIdentity reads the disk's identity, or gives an empty disk a new one, and
// records this start in it. Nothing is written when it returns an error.
func BindIdentity(cfg Config, d *Disk) (*Identity, error) {
	marks, err := d.GenerationMarks()
	if err != nil {
		return nil, err
	}
	id, err := d.ReadIdentity(marks[1])
	if err != nil {
		return nil, err
	}

	if id != nil && id.Cluster == cfg.Cluster && id.Server == cfg.Server {
		if err := id.finishBeginning(d); err != nil {
			return nil, err
		}
	}
	hasState, err := raft.HasExistingState(d.Log, d.Stable, d.Snaps)
	if err != nil {
		return nil, err
	}

	// Without an identity the disk must hold nothing else either.
	if id == nil {
		if hasState || marks[0] != "" || marks[1] != "" {
			return nil, d.Damaged("%s is missing", IdentityFile)
		}
		host, _ := os.Hostname() // for display only
		id = &Identity{
			Cluster: cfg.Cluster, Server: cfg.Server, Generation: RandomHex(len(storage.Generation{})), Created: time.Now().UnixMilli(), Host: host,
		}
		return id, id.recordStart(d)
	}

	if id.Cluster != cfg.Cluster || id.Server != cfg.Server {
		return nil, fmt.Errorf("%s belongs to server %s of cluster %s, not to server %s of cluster %s: correct the names or the directory in the configuration",
			d.Name, id.Server, id.Cluster, cfg.Server, cfg.Cluster)
	}

	if err := cfg.CheckMember(id.Roster); err != nil {
		return nil, err
	}
	if id.IsEmpty() && hasState && !cfg.NoHello {
		return nil, d.Damaged("%s is older than the log", IdentityFile)
	}
	if !id.Bootstrapped {
		first, err := d.Log.FirstIndex()
		if err != nil {
			return nil, err
		}
		snapshots, err := d.Names()
		if err != nil {
			return nil, err
		}
		id.Bootstrapped = first > 0 || d.Lost > 0 || len(snapshots) > 0 // from now on an empty log is a damaged one
	}
	if err := id.checkParts(d, marks); err != nil {
		return nil, err
	}
	return id, id.recordStart(d)
}

func (id *Identity) wellFormed() bool {
	g, err := hex.DecodeString(id.Generation)
	ok := err == nil && len(g) == len(storage.Generation{}) && id.Starts > 0 && len(id.StartIDs) > 0 && len(id.StartIDs) <= storage.MaxStartIDs
	for _, s := range id.StartIDs {
		b, err := hex.DecodeString(s)
		ok = ok && err == nil && len(b) == len(storage.StartID{})
	}
	return ok
}

// GenerationMarks returns the generations stored beside term and vote, and in the
// log.
func (d *Disk) GenerationMarks() ([2]string, error) {
	var out [2]string
	for i, s := range []raft.StableStore{d.Stable, d.Log} {
		b, err := s.Get(GenerationKey)
		if err != nil && !storage.Absent(err) {
			return out, err
		}
		out[i] = string(b)
	}
	return out, nil
}

// checkParts returns an error if the log is missing or of another disk. For term and
// vote that is a doubt: they can be made good.
func (id *Identity) checkParts(d *Disk, marks [2]string) error {
	if marks[1] != id.Generation && (marks[1] != "" || id.Bootstrapped) {
		return d.Damaged("the log is not the one that %s knows", IdentityFile)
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
func (d *Disk) checkReach() error {
	first, err := d.Log.FirstIndex()
	if err != nil {
		return err
	}

	newest, snap, err := d.NewestSnapshot()
	if err != nil {
		return err
	}

	switch {
	case d.Lost > snap.Index:
		return d.Damaged("entry %d in %s cannot be read", d.Lost, d.lostFile)
	case first == 0 && newest == "":
		return d.Damaged("the log is empty")
	case first > snap.Index+1:
		return d.Damaged("the log begins at entry %d, no snapshot covers what came before", first)
	}
	return nil
}

// recordStart adds a new start ID and, on a disk that is not yet bootstrapped,
// stores the generation in every part of the folder.
func (id *Identity) recordStart(d *Disk) error {
	id.Starts++
	id.StartIDs = append([]string{RandomHex(len(storage.StartID{}))}, id.StartIDs...)
	id.StartIDs = id.StartIDs[:min(len(id.StartIDs), storage.MaxStartIDs)]
	if err := id.Save(d.Files); err != nil {
		return err
	}
	if id.Bootstrapped {
		return nil
	}
	return errors.Join(d.Stable.Set(GenerationKey, []byte(id.Generation)), d.Log.Set(GenerationKey, []byte(id.Generation)))
}

// OpenLedger reads what this server knows of the disks of the others.
func OpenLedger(d *Disk) (*handshake.Ledger, error) {
	l := handshake.NewLedger(d.Files)
	b, err := d.Files.Load(handshake.PeersFile)
	if err != nil {
		return nil, err
	}
	if b == nil {
		return l, beginLedger(l, d)
	}
	if err := l.Decode(b); err != nil {
		return nil, d.Damaged("%s cannot be read: %w", handshake.PeersFile, err)
	}
	return l, nil
}

// beginLedger saves an empty ledger. If the disk has been in use that is a doubt: the disks of
// the other servers can no longer be told from copies.
func beginLedger(l *handshake.Ledger, d *Disk) error {
	last, err := d.Log.LastIndex()
	if err != nil {
		return err
	}
	if last > 1 {
		d.addDoubt("%s and its copy are missing: the disks of the other servers are not known", handshake.PeersFile)
	}
	return l.Save()
}

// CheckMember returns ErrRemoved if a cluster's roster has no disk of this server any more.
func (cfg Config) CheckMember(r handshake.Roster) error {
	if r.Cluster == "" || r.Disks[cfg.Server] != "" || cfg.NoHello {
		return nil
	}
	return fmt.Errorf("%w: %s of cluster %s; to add it again, move its data directory away and run gulm_tool server add %s",
		ErrRemoved, cfg.Server, cfg.Cluster, text.Operands(cfg.Server))
}
