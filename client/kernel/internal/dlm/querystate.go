package dlm

import (
	"context"
	"maps"
	"slices"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/central"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/timing"
)

// queryState is what dlm_tool can be told at one moment. It is made without mu, which is held during calls that wait for the kernel.
type queryState struct {
	// own is this node's number in nodes.ccs, and shift how much higher the numbers of the kernel are.
	own, shift int
	spaces     []spaceState
	// quorate: a master answers, so the views and nodes are current.
	quorate bool
	// nodes is empty unless a lockspace changes: the failure of a member always begins a view.
	nodes []client.NodeInfo
}

// spaceState is a lockspace of a queryState. space is nil for one from before a failure of the machine.
type spaceState struct {
	name  string
	flags uint32
	space *space
}

// publish copies what queries need of the notes. The caller holds mu.
func (c *Controller) publish() {
	r := &queryState{}
	if c.notes.Own.DLM == machine.DLMOfServers {
		r.shift = central.Number
	}
	r.own = c.notes.Own.Number - r.shift
	for _, name := range slices.Sorted(maps.Keys(c.notes.Lockspaces)) {
		note := c.notes.Lockspaces[name]
		flags := valueIf(note.Joining, spaceJoins) | valueIf(note.Leaving, spaceLeaves) | valueIf(note.Run != running, spaceStopped)
		r.spaces = append(r.spaces, spaceState{name, flags, c.spaces[name]})
	}
	c.published.Store(r)
}

func valueIf(isSet bool, value uint32) uint32 {
	if isSet {
		return value
	}
	return 0
}

// state returns the present state.
func (q *queries) state() queryState {
	r := *q.published.Load()
	if nodes := q.nodes.Load(); nodes != nil {
		r.nodes, r.quorate = *nodes, q.connected()
	}
	return r
}

// watchNodes asks for the states of the nodes while a lockspace changes, until Close. A view does not tell who fails during its stop.
func (q *queries) watchNodes() {
	for timing.Sleep(q.ctx, retryPause) {
		nodes := new([]client.NodeInfo)
		if slices.ContainsFunc(q.published.Load().spaces, spaceState.changes) {
			ctx, cancel := context.WithTimeout(q.ctx, queryTimeout)
			var err error
			if *nodes, err = q.servers.Nodes(ctx); err != nil {
				nodes = nil
			}
			cancel()
		}
		q.nodes.Store(nodes)
	}
}

// views returns the last two views that were completed, and the newest one. Those that this process has not seen are empty.
func (s spaceState) views() (before, completed, newest machine.View) {
	if s.space == nil {
		return before, completed, newest
	}
	s.space.viewMu.Lock()
	defer s.space.viewMu.Unlock()
	return s.space.before, s.space.completed, s.space.newest
}

func (s spaceState) changes() bool {
	_, _, newest := s.views()
	return s.flags != 0 || newest.Phase != machine.ViewReady
}

// describe returns the record of a lockspace, and its lists of nodes by the option that asks for them.
func (r queryState) describe(s spaceState) (spaceRecord, map[uint32][]nodeRecord) {
	before, completed, newest := s.views()
	record, lists := spaceRecord{Flags: s.flags, ID: ID(s.name)}, map[uint32][]nodeRecord{}
	copy(record.Name[:], s.name)
	record.Completed, lists[listMembers] = r.compare(before, completed, nil)
	next, all := r.compare(completed, newest, r.nodes)
	lists[listAll] = all
	if !r.quorate {
		next.Wait = waitsForQuorum
	}
	if next.Wait != 0 || s.flags != 0 || newest.Phase != machine.ViewReady {
		next.View = max(next.View, 1) // dlm_tool takes 0 for no change
		record.Next = next
		lists[listNext] = slices.DeleteFunc(slices.Clone(all), func(n nodeRecord) bool { return n.Flags&nodeIsMember == 0 })
	}
	return record, lists
}

// compare returns the change from one view to another, and the members of the latter. nodes says which of these have failed since.
func (r queryState) compare(from, to machine.View, nodes []client.NodeInfo) (c changeRecord, members []nodeRecord) {
	c.View, c.FirstView, c.Failed = uint32(to.Number), uint32(to.Number), uint32(len(to.Gone))
	for _, old := range from.Members {
		c.Removed += valueIf(!slices.ContainsFunc(to.Members, func(m machine.ViewMember) bool { return m.Number == old.Number }), 1)
	}
	for _, m := range to.Members {
		n := nodeRecord{Number: uint32(m.Number - r.shift), Joined: uint32(m.Joined)}
		i := slices.IndexFunc(nodes, func(info client.NodeInfo) bool {
			hasBootedAgain := info.Incarnation > m.Incarnation
			hasEnded := info.Incarnation == m.Incarnation && info.State != client.NodeLoggedIn
			return info.Number == int(n.Number) && (hasBootedAgain || hasEnded)
		})
		switch {
		case n.Number == 0: // the master that this process plays
			continue
		case i < 0:
			n.Flags = nodeIsMember | valueIf(to.Phase == machine.ViewReady, nodeHasStarted)
			c.Members++
			c.Joined += valueIf(m.Joined == 0 || (m.Joined == to.Number && to.Number != from.Number), 1)
		case nodes[i].State == client.NodeExpired:
			n.Flags, n.FailedAt, c.Wait = nodeNeedsFence, nodes[i].Since.Unix(), waitsForFence
			fallthrough
		default:
			n.Failure = nodeDown
			c.Removed++
			c.Failed++
		}
		members = append(members, n)
	}
	return c, members
}
