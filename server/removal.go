package server

import (
	"slices"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state"
)

// findLeaving lets a server keep its address until its disk is removed from the state. Until then it may vote, and be the master.
// The caller holds mu.
func (c *configuration) findLeaving() {
	var names []string
	var history []state.Configuration
	c.machine.View(func(s *state.State) {
		for _, d := range s.Disks().Admitted {
			if !slices.Contains(s.Configuration().Servers, d.Server) {
				names = append(names, d.Server)
			}
		}
		if !slices.Equal(names, c.leaving) {
			history = slices.Clone(s.Configurations())
		}
	})
	if len(history) == 0 {
		return
	}

	var servers []ccs.Server
	for _, name := range names {
		if server, found := lastConfigured(history, name); found {
			servers = append(servers, server)
		}
	}
	c.leaving = names
	c.addresses.SetLeaving(servers)
}

// lastConfigured returns a server as it stands in the newest readable version that names it.
func lastConfigured(history []state.Configuration, name string) (ccs.Server, bool) {
	for _, v := range slices.Backward(history) {
		if !slices.Contains(v.Servers, name) {
			continue
		}
		source, err := ccs.Unpack(v.Files)
		if err != nil {
			continue // follow has reported it
		}
		source.Closed, source.Accepted = true, true
		config, err := ccs.Parse(source)
		if err != nil {
			continue
		}
		for _, server := range config.Servers() {
			if server.Name == name {
				return server, true
			}
		}
	}
	return ccs.Server{}, false
}

// listedAndMaster returns the configured servers, and the master of a status if it is to be removed.
func (s *Server) listedAndMaster(status *gulmv1.StatusReply) []ccs.Server {
	cluster := s.configuration.now()
	return slices.DeleteFunc(slices.Clone(s.configuration.addresses.Servers(cluster)), func(x ccs.Server) bool {
		return !cluster.IsServer(x.Name) && x.Name != status.GetMaster()
	})
}
