package replica

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/link"
	"lock_gulmd/server/internal/replica/roster"
)

// Founding is what an operator vouches for when a cluster is founded by command. Without names the servers that need not
// answer, and Former the cluster whose data are given up.
type Founding = link.Founding

// FormerClusterError refuses a founding: there are only empty folders, but these Servers
// have belonged to a Cluster, whose data may be on a disk that is not mounted.
type FormerClusterError = roster.FormerClusterError

// Found founds the cluster although not every server answers, or although the data of a
// former one are lost. All servers that answer must have empty data folders. Call it on
// the first configured server that is not in f.Without; an error names that server, and
// everything else that prevents the founding.
func (r *Replica) Found(f Founding) error { return r.layer.Found(f) }

// founders returns the list of servers that the log of a new cluster begins with.
func (r *Replica) founders() raft.Configuration {
	var servers raft.Configuration
	for _, p := range r.cfg.servers.All() {
		servers.Servers = append(servers.Servers, voter(p.Name))
	}
	return servers
}

// voter is a server with a vote. Its address in raft is its name.
func voter(server string) raft.Server {
	return raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(server), Address: raft.ServerAddress(server)}
}

// bootstrap writes the first entry, the list of servers, to the empty log of a founder.
// Every founder writes the same one.
func (r *Replica) bootstrap() error {
	err := r.raft.BootstrapCluster(r.founders()).Error()
	if errors.Is(err, raft.ErrCantBootstrap) {
		return nil // another founder was faster, and has sent a term or the entry
	}
	return err
}

// resumeFounding writes the first entry if the server ended between the founding of its
// cluster and that entry.
func (r *Replica) resumeFounding(conf *raft.Config, logs raft.LogStore, stable raft.StableStore, snaps raft.SnapshotStore) error {
	if r.id.Bootstrapped || r.id.IsEmpty() || r.id.Roster.Version > 0 {
		return nil
	}

	err := raft.BootstrapCluster(conf, logs, stable, snaps, nil, r.founders())
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return fmt.Errorf("%s: %w", r.disk.Name, err)
	}

	// BootstrapCluster writes the term first and the entry second. If a crash came
	// between the two, the disk counts as used but has no entry yet.
	first, err := r.disk.Log.FirstIndex()
	if err != nil || first > 0 {
		return err
	}
	return logs.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(r.founders())})
}
