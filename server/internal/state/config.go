package state

import (
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
)

// maxVersions is how many versions of the configuration the state keeps.
const maxVersions = 20

// Configuration is one version of the configuration that the cluster wants.
type Configuration struct {
	// Version counts from 1.
	Version uint64
	// Files are the texts of the configuration files with sealed secrets. The state does not
	// read them: what it needs stands beside them.
	Files []byte
	// Servers are the names of the lock servers in rank order.
	Servers []string
	// At is when it was applied, unix milliseconds. Operator is who did it, "" if the servers
	// took it from their files.
	At       int64
	Operator string
	Comment  string
	// Key is the ID of the key that opens the secrets.
	Key string
	// Removed are the nodes that the version before had and this one has not.
	Removed []string
}

// Fields lists the version.
func (v *Configuration) Fields(c *record.Coder) {
	record.Uint(c, 1, &v.Version)
	record.Bytes(c, 2, &v.Files)
	record.Strings(c, 3, &v.Servers)
	record.Int(c, 4, &v.At)
	record.String(c, 5, &v.Operator)
	record.String(c, 6, &v.Comment)
	record.String(c, 7, &v.Key)
	record.Strings(c, 8, &v.Removed)
}

// Configure makes another configuration the present one.
type Configure struct {
	Term uint64
	// Configuration has the version that follows the one for which it was made, and no time.
	Configuration
	// Limits come into force at once.
	Limits Limits
	// ClusterLease counts only in the first version; see State.ClusterLease.
	ClusterLease uint32
}

// Fields lists the command.
func (f *Configure) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Term)
	record.Nested(c, 2, &f.Configuration)
	record.Nested(c, 3, &f.Limits)
	c.Since(3)
	record.Uint(c, 4, &f.ClusterLease)
}

func (Configure) command() {}

// Configuration returns the present configuration, for reading only; Version is 0 until the
// first master has written it.
func (s *State) Configuration() Configuration {
	if n := len(s.configs); n > 0 {
		return s.configs[n-1]
	}
	return Configuration{}
}

// Configurations returns the versions that are kept, the oldest first, for reading only.
func (s *State) Configurations() []Configuration { return s.configs }

// RestoreConfiguration replaces the present version, or adds a later one. It is no command, and only precedes Recover.
// Versions are kept without gaps, so the earlier ones go if v does not follow them.
func (s *State) RestoreConfiguration(v Configuration) {
	n := slices.IndexFunc(s.configs, func(x Configuration) bool { return x.Version+1 == v.Version }) + 1
	s.configs = append(slices.Clone(s.configs[max(0, n-maxVersions+1):n]), v)
}

func (s *State) configure(c Configure, stamp int64) Result {
	switch {
	case c.Term != s.term:
		return Result{Reason: reason.StaleTerm}
	case len(c.Files) == 0 || len(c.Servers) == 0:
		return Result{Reason: reason.Invalid}
	case c.Version != s.Configuration().Version+1:
		return Result{Reason: reason.WrongState}
	}

	for _, node := range c.Removed {
		if !s.mayForget(node) {
			return Result{Reason: reason.InUse, Node: node}
		}
	}
	for _, node := range c.Removed {
		s.forgetNode(node)
	}

	version := c.Configuration
	version.Files, version.Servers, version.Removed, version.At = slices.Clone(c.Files), slices.Clone(c.Servers), slices.Clone(c.Removed), stamp
	kept := s.configs[max(0, len(s.configs)-maxVersions+1):]
	s.configs = append(slices.Clone(kept), version)
	s.setLimits(c.Limits)
	if c.Version == 1 {
		s.lease = max(s.lease, c.ClusterLease)
	}
	return Result{}
}

// InUse says why a node cannot be removed from the configuration, "" if it can: without its
// fence methods and its records, what it holds would never be released.
func (s *State) InUse(node string) string {
	n, _ := s.members.Node(node)
	switch {
	case s.doubt.Open():
		return "the servers may have lost what it holds, and find out"
	case n.State == member.LoggedIn:
		return "it is logged in: unmount and log it out first"
	case n.State == member.Expired:
		if s.Unfenced(node) {
			return "it is expired, and its leases have not ended yet"
		}
		return "it is expired and not fenced yet"
	case n.Ledger.Held:
		return "an abandoned fence attempt may still cut it off"
	case s.MayHoldManual(node):
		return "lockspaces with the policy manual wait for its acknowledgement"
	}
	for _, e := range s.retained.All() {
		switch {
		case e.Node != node:
		case e.HoldUntil != 0:
			return "a finished job has a minimum hold: wait for its end, or run gulm_tool end-hold LOCK"
		case e.JID != retained.NoJournal:
			return fmt.Sprintf("its journal %d is not replayed yet", e.JID)
		default:
			return "it has left locks that are not released yet"
		}
	}
	return ""
}

// mayForget reports whether the records of a node can go. Its pin must be dropped first, which takes every lock server.
func (s *State) mayForget(node string) bool {
	return s.InUse(node) == "" && !s.members.Pin(node).IsSet()
}

// isRemoved reports whether a node was removed after a version that had it.
func (s *State) isRemoved(node string, version uint64) bool {
	return slices.ContainsFunc(s.configs, func(v Configuration) bool { return v.Version > version && slices.Contains(v.Removed, node) })
}

// forgetNode removes what is recorded about a node that is not in use.
func (s *State) forgetNode(node string) {
	s.vanished = slices.DeleteFunc(s.vanished, func(l member.NodeID) bool { return l.Node == node })
	if len(s.vanished) == 0 {
		s.vanished = nil // as in a state from a snapshot
	}
	s.forgetFailure(node)
	s.members.Forget(node)
}

// checkConfigurations returns which versions cannot be in the state.
func (s *State) checkConfigurations() error {
	for i, v := range s.configs {
		if v.Version == 0 || i > 0 && v.Version != s.configs[i-1].Version+1 {
			return fmt.Errorf("version %d of the configuration is out of place", v.Version)
		}
	}
	return nil
}
