package server

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/internal/config"
	"lock_gulmd/server/internal/replica"
)

const (
	// searchPeriod is the pause between two searches for servers that may have moved, and searchTimeout bounds each call.
	searchPeriod  = 500 * time.Millisecond
	searchTimeout = 2 * time.Second
	// displacedFile, in the data directory, has a displacedRecord as JSON.
	displacedFile = "addresses.json"
)

// displacedRecord has the servers that last answered at another address than their configured one.
type displacedRecord struct {
	ClusterID string                  `json:"cluster_id"`
	Servers   map[string]config.Place `json:"servers"`
}

// readDisplaced returns an empty record if the file is missing or damaged: it only has hints.
func readDisplaced(disk replica.Files) (r displacedRecord) {
	if data, err := disk.Load(displacedFile); err != nil || json.Unmarshal(data, &r) != nil {
		return displacedRecord{}
	}
	return r
}

// ReadLastAddress returns a server with the addresses at which it ran last, according to its data directory.
func ReadLastAddress(dataDir string, self ccs.Server) ccs.Server {
	if p, ok := readDisplaced(replica.NewFiles(dataDir, nil)).Servers[self.Name]; ok {
		self.CoreAddr, self.RaftAddr = p.Core, p.Raft
	}
	return self
}

// followMoves finds the servers that are not at their configured addresses, and records them for the next start, until ctx ends.
func (s *Server) followMoves(ctx context.Context) {
	book, disk := s.configuration.addresses, s.configuration.disk
	stored := readDisplaced(disk)
	if stored.ClusterID == s.replica.Status().Cluster {
		book.Recall(stored.Servers)
	}
	logged := map[string]config.Place{}
	for more := true; more; more = timing.SleepToPoll(ctx, searchPeriod) {
		found := book.Search(ctx, s.answersAt)
		displaced := book.Displaced()
		for name, p := range found {
			s.replica.FoundServer(replica.Peer{Name: name, RaftAddr: p.Raft})
			if displaced[name] == p && logged[name] != p {
				s.log.Warn("lock server is not at its configured address, see gulm_tool status", "server", s.opt.Name, "peer", name, "address", p.Core)
			}
			logged[name] = displaced[name]
		}
		if maps.Equal(displaced, stored.Servers) {
			continue
		}
		now := displacedRecord{s.replica.Status().Cluster, displaced}
		if data, err := json.Marshal(now); err == nil && disk.Save(displacedFile, data) == nil { // the replica reports a failing disk
			stored = now
		}
	}
}

// answersAt reports whether a server of this cluster, or one with an empty disk, answers at an address. Certificates do not
// tell a restored cluster from its predecessor.
func (s *Server) answersAt(ctx context.Context, name, address string) bool {
	conn, err := transport.NewClient(address, s.peers.dialOptions(name)...)
	if err != nil {
		return false
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	reply, err := gulmv1.NewCoreServiceClient(conn).Locate(ctx, &gulmv1.LocateRequest{})
	return err == nil && reply.GetServer() == name && slices.Contains([]string{"", s.replica.Status().Cluster}, reply.GetClusterId())
}

// hasArrived reports whether a server already runs where a new configuration puts it.
func (s *Server) hasArrived(ctx context.Context, wanted ccs.Server) bool {
	return s.configuration.addresses.MayBeAt(wanted.Name, config.PlaceOf(wanted)) && s.answersAt(ctx, wanted.Name, wanted.CoreAddr)
}
