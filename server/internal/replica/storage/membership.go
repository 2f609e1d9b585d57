package storage

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"path/filepath"
)

// Membership is what a machine keeps outside the data folder of its server: that the
// server has belonged to a cluster, and the mark of its last clean stop. If the data
// folder is empty and this is not, a disk was wiped or is not mounted.
type Membership struct {
	Files   removableFiles // nil: nothing is kept
	Name    string         // of the files, without their extensions
	cluster string
}

type removableFiles interface {
	SmallFiles
	// Remove returns when the file is durably gone. It need not exist.
	Remove(name string) error
}

// MemberRecord says to which cluster a server has belonged.
type MemberRecord struct {
	Cluster    string `json:"cluster"`
	ClusterID  string `json:"cluster_id"`
	Server     string `json:"server"`
	DataDir    string `json:"data_dir"`
	Generation string `json:"generation"` // of the disk in DataDir
	// Servers is the newest entry of that disk's log that has a list of servers.
	Servers Position `json:"servers"`
	// Committed is the newest such entry that was known to be committed. Releases up to 0.4.0 ignore and drop it.
	Committed Position `json:"committed,omitzero"`
	// ChangesWait says that the cluster has reached level 5, whose masters commit their entries before they change that list.
	ChangesWait bool `json:"changes_wait,omitzero"`
}

// OpenMembership returns the membership that belongs to a cluster, a server and its data
// directory. The files of several servers may share memberDir; with "" nothing is kept.
func OpenMembership(memberDir, cluster, server, dataDir string) (*Membership, error) {
	if memberDir == "" {
		return &Membership{}, nil
	}
	if err := MakeFolder(memberDir); err != nil {
		return nil, fmt.Errorf("directory of the membership record: %w", err)
	}

	dir, err := filepath.Abs(dataDir)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256([]byte(cluster + "\x00" + server + "\x00" + dir))
	return &Membership{Files: NewFolder(memberDir), Name: hex.EncodeToString(sum[:8]), cluster: cluster}, nil
}

// Load returns the record, nil if there is none. One that cannot be read still says, by its
// name, that the server has belonged to the cluster.
func (m *Membership) Load() (*MemberRecord, error) {
	if m.Files == nil {
		return nil, nil
	}
	b, err := m.Files.Load(m.Name + ".json")
	if b == nil || err != nil {
		return nil, err
	}
	r := &MemberRecord{}
	if err := json.Unmarshal(b, r); err != nil {
		return &MemberRecord{Cluster: m.cluster}, nil
	}
	return r, nil
}

// Save replaces the record; it returns when the new one is durable.
func (m *Membership) Save(r MemberRecord) error {
	if m.Files == nil {
		return nil
	}
	return SaveJSON(m.Files, m.Name+".json", r)
}

// RemoveRecord returns when the record is durably gone.
func (m *Membership) RemoveRecord() error {
	if m.Files == nil {
		return nil
	}
	return m.Files.Remove(m.Name + ".json")
}

// SaveMark keeps the mark of a clean stop; it returns when that is durable.
func (m *Membership) SaveMark(mark []byte) error {
	if m.Files == nil {
		return nil
	}
	return m.Files.Save(m.Name+".mark", mark)
}

// TakeMark returns the mark that the last clean stop has left, nil if there is none.
// When it returns the mark is durably removed: it is proof for one start only.
func (m *Membership) TakeMark() ([]byte, error) {
	if m.Files == nil {
		return nil, nil
	}
	mark, err := m.Files.Load(m.Name + ".mark")
	if mark == nil || err != nil {
		return nil, err
	}
	return mark, m.Files.Remove(m.Name + ".mark")
}
