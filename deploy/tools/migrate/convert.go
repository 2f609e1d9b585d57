package main

import (
	"fmt"
	"io"
	"slices"
	"time"

	"lock_gulmd/proto/names"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// level is the first one that has state.Image.Migrated. The first master raises it before it serves.
const level = 2

// firstGuardID is above the lock IDs of clients, which count from 1, and below those of the kernel.
const firstGuardID lock.ID = 1 << 62

// conversion is the new state. No old session can go on, so a node whose sessions hold anything is expired, and all locks are
// retained.
type conversion struct {
	old       *oldState
	members   member.Registry
	nodeNames map[uint32]string
	policies  map[uint32]retained.Policy
	entries   retained.Table
	entryOf   map[holding]uint32

	image     state.Image
	resources []lock.ResourceState
	guards    int // how many of their locks addGuards has made
	// unguarded is not nil if a retained part would not exclude all locks on its key. Such a state must not be written.
	unguarded error

	// These count what is not carried over as it was.
	waits, sessionsEnded, valuesInvalidated int
}

func convert(old *oldState) (*conversion, error) {
	img := &old.Image
	c := &conversion{old: old, nodeNames: map[uint32]string{}, policies: map[uint32]retained.Policy{}, entryOf: map[holding]uint32{}}
	c.image = state.Image{
		Index: img.Index + 1, Term: img.Term, Limits: img.Limits, Breaker: img.Breaker, Counters: img.Counters,
		Upgrade: state.Upgrade{Level: level, Release: "the release of gulm_migrate"},
		// 0 would mean that the cluster was not migrated.
		LastSession: max(img.LastSession, 1), Migrated: max(img.LastSession, 1),
	}
	for _, sp := range img.Spaces {
		c.policies[sp.Number] = sp.Policy
	}
	if err := c.convertMembers(); err != nil {
		return nil, fmt.Errorf("the nodes cannot be carried over: %w", err)
	}
	c.convertJournals()
	for i := range old.Resources {
		c.convertResource(&old.Resources[i])
	}
	if err := c.convertFiles(); err != nil {
		return nil, err
	}
	c.convertSpaces()
	c.image.Retained, c.image.LastEntry = c.entries.All(), c.entries.Last()
	return c, nil
}

// state returns the state of a new cluster with the given disks. It can be called once.
func (c *conversion) state(disks state.Disks) (*state.State, error) {
	c.image.Disks = disks
	s, err := state.FromImage(c.image, func(yield func(*lock.ResourceState) bool) {
		for i := range c.resources {
			if !yield(&c.resources[i]) {
				return
			}
		}
	})
	if err == nil {
		err = s.Check()
	}
	if err != nil {
		return nil, fmt.Errorf("the state cannot be carried over: %w; start the old servers again, and let running recoveries finish", err)
	}
	return s, nil
}

func (f oldFence) convert(n *oldNode) member.Fence {
	fence := member.Fence{
		Incarnation: f.Incarnation, State: f.State, Reason: f.Reason, Wanted: f.Wanted, Settled: f.Settled, Rounds: f.Rounds,
		Attempts: f.Attempts, By: f.By, Power: f.Power, Operator: f.Operator, AcknowledgedBy: f.Word, Late: f.Late, Cut: f.Cut,
		Alive: f.Operator != "",
	}
	if f.Incarnation == n.Incarnation {
		fence.BootID = n.BootID
	}
	return fence
}

func (n *oldNode) convert() member.Node {
	node := member.Node{
		Name: n.Name, State: n.State, Number: n.Number, Incarnation: n.Incarnation, BootID: n.BootID, Since: n.Since, Seen: n.Seen,
		Fence: n.Fence.convert(n), Ledger: member.Ledger{Outlets: n.Ledger.Outlets, Manual: n.Ledger.Manual, Held: n.Ledger.Held},
	}
	for _, f := range n.Ledger.Past {
		node.Ledger.Past = append(node.Ledger.Past, f.convert(n))
	}
	return node
}

// convertMembers expires the nodes whose sessions hold something, and logs the others out. Lock servers log in again by themselves.
func (c *conversion) convertMembers() error {
	var nodes []member.Node
	var sessions []member.Session
	for _, n := range c.old.Image.Nodes {
		nodes, c.nodeNames[n.Number] = append(nodes, n.convert()), n.Name
	}
	for _, image := range c.old.Image.Sessions {
		s := image.Session
		sessions = append(sessions, member.Session{
			Number: s.Number, Node: s.Node, Incarnation: s.Incarnation, LoginID: s.LoginID, Process: s.Process,
			Expiry: s.Expiry, Watchdog: names.DecodeWatchdog(s.Watchdog), Expired: s.Frozen, Flags: s.Flags,
		})
	}
	if err := c.members.Restore(slices.Clone(nodes), slices.Clone(sessions), c.image.LastSession); err != nil {
		return err
	}

	now, holders := time.Now().UnixMilli(), c.holders()
	for _, s := range sessions {
		server := s.Flags.Has(member.Server)
		if !s.Expired && (server || !holders[s.Node]) && c.members.Logout(s.Number, now) == reason.None && !server {
			c.sessionsEnded++
		}
	}
	for _, n := range nodes {
		id := member.NodeID{Node: n.Name, Incarnation: n.Incarnation}
		// Only nodes that are still logged in are affected.
		if _, why := c.members.Expire(id, c.image.Index, "it held locks when the cluster was migrated", now); why == reason.None {
			c.members.NoteAlive(id, true)
		}
	}
	c.image.Nodes = c.members.Nodes()
	for _, s := range c.members.Sessions() {
		c.image.Sessions = append(c.image.Sessions, state.SessionImage{Session: s})
	}
	return nil
}

// holders returns the nodes that have orphans, or whose sessions hold locks, byte ranges or journals.
func (c *conversion) holders() map[string]bool {
	owners := map[oldOwner]bool{}
	for _, r := range c.old.Resources {
		for _, l := range r.Locks {
			owners[l.Session] = owners[l.Session] || l.Queue != lock.QueueWaiting
		}
	}
	for _, f := range c.old.Files {
		for _, r := range f.Ranges {
			owners[r.Owner.Session] = true
		}
	}
	for _, p := range c.old.Image.Journals {
		for _, m := range p.Mounts {
			owners[oldOwner(m.Session)] = owners[oldOwner(m.Session)] || m.JID != retained.NoJournal
		}
	}
	nodes := map[string]bool{}
	for o, holds := range owners {
		if holds && (o.kind() == ofSession || o.kind() == orphans) {
			nodes[c.nodeOf(o).Name] = true
		}
	}
	return nodes
}

func (c *conversion) nodeOf(o oldOwner) member.Node {
	name := c.nodeNames[uint32(o)]
	if o.kind() == ofSession {
		s, _ := c.members.Session(uint64(o))
		name = s.Node
	}
	n, _ := c.members.Node(name)
	return n
}

func (c *conversion) convertResource(old *oldResource) {
	r := lock.ResourceState{Lockspace: old.Lockspace, Name: old.Name, Value: old.Value, ValueVersion: old.ValueVersion, ValueInvalid: old.ValueInvalid}
	for _, l := range old.Locks {
		if l.Queue != lock.QueueGranted {
			c.waits++
		}
		if l.Queue == lock.QueueWaiting {
			continue
		}
		e := c.retain(holding{old.Lockspace, l.Session, uint64(l.Origin)})
		r.Locks = append(r.Locks, lock.LockState{
			Session: lock.Session(e.Session), Entry: e.Number, ID: l.ID, Granted: l.Granted, Requested: l.Granted,
			Flags: l.Flags & (lock.Persistent | lock.NoCallbacks), Token: l.Token, Order: l.Order, Stamp: l.Stamp,
		})
		// The release marked the block of a failed writer at its fence, the present one does so at its failure.
		writerFailed := l.Granted >= lock.PW && e.Until != retained.Adoption && (l.Session.kind() == ofSession || l.Session.kind() == orphans)
		if writerFailed && len(r.Value) > 0 && !r.ValueInvalid {
			r.ValueInvalid = true
			c.valuesInvalidated++
		}
	}
	if len(r.Locks) > 0 || len(r.Value) > 0 && c.space(r.Lockspace).KeepValues {
		c.resources = append(c.resources, r)
	}
}

func (c *conversion) space(number uint32) *lock.SpaceState {
	spaces := c.old.Image.Spaces
	i, _ := slices.BinarySearchFunc(spaces, number, func(sp lock.SpaceState, n uint32) int { return int(sp.Number) - int(n) })
	return &spaces[i]
}

// key names a resource.
type key struct {
	lockspace uint32
	name      string
}

func (c *conversion) convertFiles() error {
	guards := map[key][]lock.LockState{}
	for _, old := range c.old.Files {
		c.waits += len(old.Waits)
		f := byterange.FileState{File: byterange.File{Lockspace: old.Lockspace, Name: old.Name, Flock: old.Flock}}
		for _, r := range old.Ranges {
			e := c.retain(holding{old.Lockspace, r.Owner.Session, r.Owner.Origin})
			f.Ranges = append(f.Ranges, byterange.RangeState{
				Owner: byterange.Owner{Session: e.Session, Number: r.Owner.Number, Entry: e.Number},
				Span:  byterange.Span{Start: r.Start, End: r.End, Kind: r.Kind}, Token: r.Token, Stamp: r.Stamp,
			})
		}
		if len(f.Ranges) == 0 {
			continue
		}
		if old.Gulm {
			if f.Name = []byte(ranges.Parts(string(old.Name))); len(f.Name) > lock.MaxName {
				return fmt.Errorf("key %q of lockspace %q is held in parts and has more than %d bytes: start the old servers again, and unlock it",
					old.Name, c.space(old.Lockspace).Name, lock.MaxName-len(ranges.Parts("")))
			}
			guards[key{old.Lockspace, string(old.Name)}] = c.addGuards(&f)
		}
		c.image.RangeFiles = append(c.image.RangeFiles, f)
	}

	for i := range c.resources {
		r := &c.resources[i]
		k := key{r.Lockspace, string(r.Name)}
		r.Locks = append(r.Locks, guards[k]...)
		delete(guards, k)
	}
	for k, locks := range guards {
		c.resources = append(c.resources, lock.ResourceState{Lockspace: k.lockspace, Name: []byte(k.name), Locks: locks})
	}
	c.closeGuardedKeys()
	return nil
}

// closeGuardedKeys makes each guard exclusive, since clients no longer look for parts before they take a key in CW.
// That is impossible beside another lock.
func (c *conversion) closeGuardedKeys() {
	for _, r := range c.resources {
		switch {
		case !slices.ContainsFunc(r.Locks, func(l lock.LockState) bool { return l.ID >= firstGuardID }):
		case len(r.Locks) == 1:
			r.Locks[0].Granted, r.Locks[0].Requested = lock.EX, lock.EX
		default:
			c.unguarded = fmt.Errorf("key %q of lockspace %q is held in parts by several holders: start the old servers again, and unlock it",
				r.Name, c.space(r.Lockspace).Name)
		}
	}
}

// addGuards adds the flocks that go with the parts of a key, and returns the locks on the key itself; see ranges.Parts.
func (c *conversion) addGuards(parts *byterange.FileState) (guards []lock.LockState) {
	flocks := byterange.FileState{File: byterange.File{Lockspace: parts.Lockspace, Name: parts.Name, Flock: true}}
	for _, p := range parts.Ranges {
		if slices.ContainsFunc(guards, func(l lock.LockState) bool { return l.Entry == p.Owner.Entry }) {
			continue
		}
		c.guards++
		c.image.Counters.Order++
		order := c.image.Counters.Order
		guards = append(guards, lock.LockState{
			Session: lock.Session(p.Owner.Session), Entry: p.Owner.Entry, Granted: lock.CW, Requested: lock.CW,
			ID: firstGuardID + lock.ID(order), Order: order, Token: p.Token, Stamp: p.Stamp,
		})
		p.Span = byterange.Span{End: ranges.Max, Kind: byterange.Read}
		flocks.Ranges = append(flocks.Ranges, p)
	}
	c.image.RangeFiles = append(c.image.RangeFiles, flocks)
	return guards
}

// convertSpaces keeps the lockspaces that still have members, resources or retained entries.
func (c *conversion) convertSpaces() {
	used := map[uint32]bool{}
	for i := range c.resources {
		used[c.resources[i].Lockspace] = true
	}
	for _, sp := range c.old.Image.Spaces {
		sp.Members = slices.DeleteFunc(slices.Clone(sp.Members), func(s lock.Session) bool {
			_, kept := c.members.Session(uint64(s))
			return !kept
		})
		if len(sp.Members) > 0 || used[sp.Number] || c.entries.In(sp.Number) {
			c.image.Spaces = append(c.image.Spaces, sp)
		}
	}
}

// failed returns the nodes whose fence is pending.
func (c *conversion) failed() (nodes []string) {
	for _, id := range c.members.Pending() {
		nodes = append(nodes, id.Node)
	}
	return nodes
}

// report says what was carried over, and what was not.
func (c *conversion) report(out io.Writer) {
	var locks, values, ranges int
	for i := range c.resources {
		locks += len(c.resources[i].Locks)
		values += min(len(c.resources[i].Value), 1)
	}
	for _, f := range c.old.Files {
		ranges += len(f.Ranges)
	}
	fmt.Fprintf(out, "kept: %d locks, %d byte ranges, %d value blocks; tokens continue after %d\n", locks-c.guards, ranges, values, c.image.Counters.Token)
	fmt.Fprintf(out, "marked not valid: %d value blocks that a holder in PW or EX could have changed\n", c.valuesInvalidated)
	fmt.Fprintf(out, "ended: %d waiting requests, %d sessions that held nothing\n", c.waits, c.sessionsEnded)
	for _, p := range c.old.Image.Journals {
		for jid := range p.Journals {
			if c.isDirty(p.Lockspace, jid) {
				fmt.Fprintf(out, "dirty: journal %d of lockspace %q\n", jid, c.space(p.Lockspace).Name)
			}
		}
	}
	for _, name := range c.failed() {
		n, _ := c.members.Node(name)
		fmt.Fprintf(out, "fence pending: node %s (%s)\n", name, n.Fence.Reason)
	}
	if c.image.Breaker.Paused {
		fmt.Fprintln(out, "fencing stays paused")
	}
}
