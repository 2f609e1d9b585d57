package server

import (
	"fmt"
	"slices"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/server/datadir"
	"lock_gulmd/server/internal/rpc"
	"lock_gulmd/server/internal/state"
)

// restoreConfiguration gives the first state of a recovered cluster a configuration whose key this server has, and returns
// it. So no master fences by the files of its machine, which may be those of the first day.
func (s *Server) restoreConfiguration(st *state.State, r rpc.Recovery) (*ccs.Config, error) {
	keys := slices.Concat(s.configuration.keys.all(), r.Keys)
	v := st.Configuration()
	origin := v.Version
	if r.UseFiles {
		origin = r.Version
	}
	key := ccs.FindKey(keys, v.Key)
	if key == nil || r.UseFiles {
		source, err := s.restoredSource(&v, r, keys)
		if err != nil {
			return nil, err
		}
		if key == nil {
			key = newestOrRandom(keys)
		}
		if source, err = ccs.Seal(source, key); err != nil {
			return nil, err
		}
		if v.Version == 0 || r.UseFiles {
			v = state.Configuration{Version: max(v.Version, r.Version) + 1, At: time.Now().UnixMilli(), Operator: r.Operator, Comment: "restored from files"}
		}
		v.Files, v.Key = source.Pack(), keyID(key)
	}

	config, err := datadir.ParseVersion(&v, key, s.opt.Cluster.Source().Dir)
	switch {
	case err != nil:
		return nil, err
	case len(v.Files) > maxConfiguration:
		return nil, fmt.Errorf("the configuration has %d bytes when it is compressed, at most %d are possible", len(v.Files), maxConfiguration)
	case config.Name != s.opt.Cluster.Name:
		return nil, fmt.Errorf("the configuration to restore is that of cluster %q, not %q", config.Name, s.opt.Cluster.Name)
	case config.Lock.ClusterLease.Milliseconds() != int64(st.ClusterLease()):
		return nil, fmt.Errorf("the configuration to restore has a cluster_lease of %v, but the cluster had %v, which cannot change: correct cluster.ccs",
			config.Lock.ClusterLease, time.Duration(st.ClusterLease())*time.Millisecond)
	case !config.IsServer(s.opt.Name):
		return nil, fmt.Errorf("%s is not among the lock servers of the configuration to restore: recover on one of %v", s.opt.Name, config.Lock.Servers)
	}
	if err := s.checkNoLaterFiles(r, origin, config); err != nil {
		return nil, err
	}
	v.Servers = config.Lock.Servers
	st.RestoreConfiguration(v)
	return config, s.configuration.keys.add(key)
}

// restoredSource returns the texts of the first copy there is: the caller's if it has chosen that, the state's, or this
// machine's. Passwords whose key is lost come from the other copies.
func (s *Server) restoredSource(saved *state.Configuration, r rpc.Recovery, keys [][]byte) (source ccs.Source, err error) {
	own := s.configuration.now().Source()
	source = own
	if saved.Version > 0 {
		if source, err = ccs.Unpack(saved.Files); err != nil {
			return source, err
		}
	}
	other := r.Files
	if r.UseFiles {
		source, other = r.Files, source
	}
	return source.Unseal(keys).Borrow(other.Unseal(keys)).Borrow(own.Unseal(keys)), nil
}

// checkNoLaterFiles rejects a recovery that has overlooked a later version, which the files of this machine have: they came
// from another copy of the operator's directory, or the caller has none.
func (s *Server) checkNoLaterFiles(r rpc.Recovery, version uint64, config *ccs.Config) error {
	files := s.opt.Cluster
	if s.opt.Files != nil {
		if now, err := s.opt.Files(); err == nil {
			files = now
		}
	}
	if named := files.Source().Version(); !r.Chosen && named > version && len(ccs.Changes(files, config)) > 0 {
		return fmt.Errorf("server %s has version %d of the configuration in %s, which is later than the one to restore unless the cluster was reinitialized since: "+
			"repeat this in a directory with those files, or overrule them with --use", s.opt.Name, named, files.Source().Dir)
	}
	return nil
}
