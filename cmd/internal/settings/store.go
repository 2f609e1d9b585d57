package settings

import (
	"context"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"lock_gulmd/proto/host"
	"lock_gulmd/proto/timing"
)

const (
	// retryPeriod is the pause before another attempt to read or write: the directory may be mounted late, or full.
	retryPeriod = 5 * time.Second
	// maxSeen bounds Record.Seen.
	maxSeen = 128
)

// KnownServers is the transport.Memory of a node daemon.
type KnownServers struct {
	dir, cluster string
	configured   []string
	log          *slog.Logger

	// loaded is the file's record if it fits, and listed the newest one from the master. Both are nil at first.
	loaded, listed atomic.Pointer[KnownServersRecord]
	changed        chan struct{}
}

// OpenKnownServers returns at once, and keeps the file current until ctx ends. Nothing waits for that work, since it may hang.
func OpenKnownServers(ctx context.Context, dir, cluster string, configured []string, log *slog.Logger) *KnownServers {
	s := &KnownServers{dir: dir, cluster: cluster, configured: configured, log: log, changed: make(chan struct{}, 1)}
	go s.run(ctx)
	return s
}

// Recall implements transport.Memory. It returns nothing once the node has heard from a master.
func (s *KnownServers) Recall() (clusterID string, addresses []string) {
	if r := s.loaded.Load(); r != nil && s.listed.Load() == nil {
		return r.ClusterID, r.Servers
	}
	return "", nil
}

// Remember implements transport.Memory.
func (s *KnownServers) Remember(clusterID string, addresses []string) {
	next := &KnownServersRecord{Cluster: s.cluster, ClusterID: clusterID, Servers: addresses}
	if reflect.DeepEqual(s.listed.Swap(next), next) {
		return // a failover must not start a process: the system disk may hang
	}
	timing.WakeUp(s.changed)
}

func (s *KnownServers) run(ctx context.Context) {
	for failed := false; ctx.Err() == nil; {
		done, err := s.synchronize()
		if err != nil && !failed {
			s.log.Warn("state directory is unusable, will retry: after a reboot this node may know only the configured lock servers", "dir", s.dir, "err", err)
		}
		failed = err != nil
		var retry <-chan time.Time
		if !done {
			retry = time.After(retryPeriod)
		}
		select {
		case <-ctx.Done():
		case <-s.changed:
		case <-retry:
		}
	}
}

// synchronize reads the file, and replaces it if the master has listed other servers.
func (s *KnownServers) synchronize() (done bool, err error) {
	old, err := read(s.dir)
	if old.fits(s.cluster, s.configured) {
		s.loaded.Store(&old)
	}
	listed := s.listed.Load()
	if listed == nil {
		return old.Cluster != "", err
	}

	next := *listed
	seen := slices.Concat(s.configured, host.SplitEndpoint(strings.Join(next.Servers, ",")))
	if old.Cluster == next.Cluster && old.ClusterID == next.ClusterID {
		seen = append(seen, old.Seen...)
	}
	for _, a := range seen {
		if !slices.Contains(next.Seen, a) && len(next.Seen) < maxSeen {
			next.Seen = append(next.Seen, a)
		}
	}
	if !reflect.DeepEqual(old, next) {
		err = write(s.dir, next)
	}
	return err == nil, err
}
