package restore

import (
	"io"
	"slices"

	"lock_gulmd/ccs"
	"lock_gulmd/server"
)

// Backup is what a saved state, or a surviving lock server, knows of the configuration.
type Backup struct {
	// Name is what messages call it, and Written the time of its file in unix milliseconds, 0 for a server.
	Name    string
	Written int64
	// ClusterID is that of the state, and Nodes are those of which it has a record.
	ClusterID string
	Nodes     []string
	// Versions are those that it keeps, the oldest first. Earlier releases saved none.
	Versions []Version
	// LastChange is the version that its events name last, 0 if they name none.
	LastChange uint64
}

// Version is a version of the configuration with its texts.
type Version struct {
	server.Configuration
	Source ccs.Source
}

// ReadBackup reads a saved state.
func ReadBackup(r io.Reader, name string) (*Backup, error) {
	st, err := server.LoadBackup(r)
	if err != nil {
		return nil, err
	}
	return backupOf(st, name)
}

func backupOf(st *server.Backup, name string) (*Backup, error) {
	b := &Backup{Name: name, ClusterID: st.Disks().Cluster}
	for _, n := range st.Members().Nodes() {
		b.Nodes = append(b.Nodes, n.Name)
	}
	for _, e := range st.Events() {
		if version, ok := e.ConfigurationVersion(); ok {
			b.LastChange = version
		}
	}
	for _, v := range st.Configurations() {
		source, err := ccs.Unpack(v.Files)
		if err != nil {
			return nil, err
		}
		b.Versions = append(b.Versions, Version{v, source})
	}
	return b, nil
}

// last returns the newest version, the zero value if there is none.
func (b *Backup) last() Version {
	if len(b.Versions) == 0 {
		return Version{}
	}
	return b.Versions[len(b.Versions)-1]
}

// removedAfter reports whether the cluster has removed a node after a version, which it does only if the node holds nothing.
func (b *Backup) removedAfter(version uint64, node string) bool {
	return slices.ContainsFunc(b.Versions, func(v Version) bool { return v.Version > version && slices.Contains(v.Removed, node) })
}
