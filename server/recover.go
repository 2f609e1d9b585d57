package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/rpc"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// recover begins a new cluster with this server, after a majority of the disks was lost for good. It
// returns the nodes that are to be fenced.
func (s *Server) recover(r rpc.Recovery) (fenced []string, err error) {
	err = s.replica.Recover(replica.Recovery{Off: r.Off, Saved: r.Saved != nil, Begin: func(b *replica.Beginning) (replica.Image, error) {
		st, err := s.firstState(r, b)
		if err != nil {
			return nil, err
		}
		for _, l := range st.Members().Pending() {
			fenced = append(fenced, l.Node)
		}
		return machine.ImageOf(st), nil
	}})
	return fenced, err
}

// knownState returns a copy of the state with all that this server's log has, whether it was committed or
// not: without a majority that is not known.
func (s *Server) knownState() (*state.State, error) {
	st, err := s.machine.Copy()
	if err != nil {
		return nil, err
	}
	err = s.replica.Commands(st.Index()+1, func(index uint64, command []byte) error {
		stamp, c, err := codec.Decode(command)
		if err == nil {
			st.Apply(index, stamp, c)
		}
		return err
	})
	return st, err
}

// firstState returns the state with which the new cluster begins: a saved one, or that of this server.
func (s *Server) firstState(r rpc.Recovery, b *replica.Beginning) (*state.State, error) {
	read := s.knownState
	if r.Saved != nil {
		read = func() (*state.State, error) { return machine.Load(r.Saved) }
	}
	st, err := read()
	if err != nil {
		return nil, err
	}
	if st.Disks().Cluster == "" {
		return nil, fmt.Errorf("there is no state of a cluster to begin with")
	}
	if err := s.checkNoLiveCluster(context.Background(), st, r); err != nil { // each of its calls has a timeout
		return nil, err
	}

	config, err := s.restoreConfiguration(st, r)
	if err != nil {
		return nil, err
	}
	if r.Restored != nil {
		r.Restored(b.Roster.Cluster, st.Configurations(), config)
	}

	b.Term, b.Index = st.RecoveryTerm(b.Term), max(b.Index, st.Index()+1)
	recovery := s.recovery(r, b, config)
	recovery.Departed = departedHosts(st, config)
	if why := st.Recover(b.Index, time.Now().UnixMilli(), recovery); why != reason.None {
		return nil, fmt.Errorf("the state refuses the new cluster: %v", why)
	}
	return st, st.Check()
}

// departedHosts returns state.Recovery.Departed.
func departedHosts(st *state.State, cluster *ccs.Config) (names []string) {
	for _, n := range st.Members().Nodes() {
		_, listed := cluster.Node(n.Name)
		if !listed && cluster.IsUnfenced(n.Name) && n.State != member.LoggedIn && n.State != member.Expired {
			names = append(names, n.Name)
		}
	}
	return names
}

// recovery describes the new cluster for the state.
func (s *Server) recovery(r rpc.Recovery, b *replica.Beginning, cluster *ccs.Config) state.Recovery {
	c := state.Recovery{
		Term: b.Term, Operator: r.Operator, Reason: fmt.Sprintf("the cluster was recovered from server %s by %s", s.opt.Name, r.Operator),
		Disks: state.Disks{Cluster: b.Roster.Cluster, Version: b.Roster.Version},
	}
	for server, generation := range b.Roster.Disks {
		c.Disks.Admitted = append(c.Disks.Admitted, state.Disk{Server: server, Generation: generation})
	}
	if !s.opt.mayUseLocks() {
		c.Unused = append(c.Unused, s.opt.Name)
	}
	for _, p := range b.Present {
		disk := state.Disk{Server: p.Name, Generation: p.Generation}
		if cluster.IsServer(p.Name) { // this server's files may list former ones
			c.Disks.Replacements = append(c.Disks.Replacements, state.Replacement{Disk: disk, Operator: r.Operator})
		}
		if p.Unused {
			c.Unused = append(c.Unused, p.Name)
		}
	}
	slices.SortFunc(c.Disks.Replacements, func(a, b state.Replacement) int { return strings.Compare(a.Server, b.Server) })
	for _, n := range cluster.Nodes {
		if len(n.Methods) > 0 { // others cannot log in
			number := member.Numbering{Own: uint32(n.ID), Greatest: uint32(cluster.GreatestID())}
			c.Nodes = append(c.Nodes, state.RecoveredNode{Name: n.Name, Number: number})
		}
	}
	for _, name := range r.Absent {
		c.Nodes = append(c.Nodes, state.RecoveredNode{Name: name, Number: member.Numbering{Greatest: uint32(cluster.GreatestID())}})
	}
	return c
}

// mayUseLocks reports whether a process on this machine is logged in as a node, or has been since the boot.
func (o *Options) mayUseLocks() bool {
	term := uint64(0)
	if o.Seen != nil {
		term, _ = o.Seen()
	}
	return term != 0 || o.Node != nil && o.Node()
}
