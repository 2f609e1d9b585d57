package dlm

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/central"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

// cluster returns the lock servers as the kernel's DLM is to see them.
func (c *Controller) cluster() Servers { return c.clusterFor(c.dlm()) }

func (c *Controller) clusterFor(dlm machine.KernelDLM) Servers {
	if dlm == machine.DLMOfServers {
		return centralServers{c.servers, c}
	}
	return c.servers
}

// centralServers is the cluster for a kernel whose locks the lock servers manage: all members of its lockspaces are on this machine,
// and there is one more, the master. The number of each node is one higher.
type centralServers struct {
	Servers
	controller *Controller
}

// Nodes implements Servers.
func (c centralServers) Nodes(ctx context.Context) ([]client.NodeInfo, error) {
	nodes, err := c.Servers.Nodes(ctx)
	all := []client.NodeInfo{{Number: central.Number, Addresses: []string{central.Address(central.Number).String()}}}
	for _, n := range nodes {
		n.Number += central.Number
		n.Addresses = []string{central.Address(n.Number).String()}
		all = append(all, n)
	}
	return all, err
}

// JoinViews implements Servers.
func (c centralServers) JoinViews(ctx context.Context, name string, how client.JoinOptions) (Views, error) {
	const longestValue = 64 // OCFS2 and Cluster MD have them
	space, err := c.controller.Master.Open(name, ID(name))
	if err != nil {
		return nil, err
	}
	how.ValueLen, how.OnResult, how.OnBlocking = longestValue, space.OnResult, space.OnBlocking
	views, err := c.Servers.JoinViews(ctx, name, how)
	if err != nil {
		return nil, err
	}
	space.Use(views)
	return &centralViews{
		Views: views, name: name, space: space, controller: c.controller, own: c.controller.Number(), since: uint64(time.Now().UnixNano()),
		told: make(chan struct{}, 1),
	}, nil
}

// listen takes the kernel's connections to the members that an earlier process has played. Without them the kernel tries again
// without a pause, and the machine is slow.
func (c *Controller) listen() {
	if c.notes.Own.DLM != machine.DLMOfServers {
		return
	}
	for _, note := range c.notes.Lockspaces {
		for _, m := range note.Members {
			if m.Number != c.notes.Own.Number {
				c.play(m.Number)
			}
		}
	}
}

// play answers the kernel for a member.
func (c *Controller) play(number int) {
	if err := c.Master.Play(number); err != nil {
		c.Log.Error("kernel lockspace waits", "err", err)
	}
}

// centralViews adds the master to the members, and gives each of the others its journal.
type centralViews struct {
	Views
	name       string
	space      *central.Space
	controller *Controller
	own        int
	onView     func(machine.View)

	// told has an element since the first view has come.
	told chan struct{}

	// mu guards the rest, and the order in which phases begin. A stop holds it while it waits for the kernel.
	mu     timing.Turnstile
	newest machine.View
	// since is the Joined of the master. With each new value the kernel takes it for a new member, and tells its locks.
	since uint64
	slots map[int]int // of the newest view
	// alone: this kernel stops and starts for RenewViews. The others need not, and the servers do not know.
	alone bool
}

// masterSlot is above all journals, and the greatest for which GFS2 has room.
const masterSlot = 191

// startsPerView is how often a kernel can start in a view. The number of each start must be greater than those before, and the
// same on all nodes when a file system is mounted.
const startsPerView = 1 << 10

// EnterViews implements Views.
func (c *centralViews) EnterViews(ctx context.Context, onView func(machine.View)) error {
	c.onView = onView
	err := c.Views.EnterViews(ctx, func(v machine.View) {
		for _, members := range [][]machine.ViewMember{v.Members, v.Gone} {
			for i := range members {
				members[i].Number += central.Number
			}
		}
		slots := assignSlots(&v)
		v.Members = slices.Insert(v.Members, 0, machine.ViewMember{Number: central.Number, Incarnation: 1, Journal: machine.NoJournal})
		for number := range slots {
			if number != c.own {
				c.controller.play(number)
			}
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.alone && v.Number == c.newest.Number && v.Phase == machine.ViewReady { // the servers repeat it after a reconnect
			c.newest = v
			return
		}
		c.newest, c.slots, c.alone = v, slots, false
		c.enterPhase(v, uint32(v.Number*startsPerView))
		timing.WakeUp(c.told)
	})
	if err != nil || !c.space.HasFormer() {
		return err
	}
	select {
	case <-c.told:
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := c.RenewViews(ctx); !errors.Is(err, client.ErrNoLockspace) {
		return err
	}
	return nil // the leave that the former process began has ended
}

// enterPhase lets the controller do what a phase asks for. generation is the number of the start. The caller holds mu.
func (c *centralViews) enterPhase(v machine.View, generation uint32) {
	switch v.Phase {
	case machine.ViewStopping:
		if c.space.Stop(); c.space.HasFormer() {
			c.since++
		}
	case machine.ViewStarting:
		c.controller.noteGeneration(c.name, generation)
		c.space.Prepare(generation, c.slots)
	}
	v.Members = slices.Clone(v.Members)
	v.Members[0].Joined = c.since
	c.onView(v)
}

// RenewViews implements Views: it lets this kernel stop and start. Only while a view begins, or a file system is
// being mounted somewhere, all others have to do so, too.
func (c *centralViews) RenewViews(ctx context.Context) error {
	if c.restartAlone() {
		return nil
	}
	return c.Views.RenewViews(ctx)
}

// restartAlone returns false if all members have to stop and start.
func (c *centralViews) restartAlone() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	v := c.newest
	isMounting := slices.ContainsFunc(v.Members, func(m machine.ViewMember) bool { return m.Number != central.Number && !m.Confirmed })
	if v.Phase != machine.ViewReady || isMounting || (c.controller.generation(c.name)+1)%startsPerView == 0 {
		return false
	}
	c.alone = true
	v.Phase = machine.ViewStopping
	c.enterPhase(v, 0)
	return true
}

// ConfirmView implements Views. The others learn the journal before any kernel starts with it.
func (c *centralViews) ConfirmView(ctx context.Context, v machine.View, told int) error {
	if _, marked := names.UnmarkJournal(told); marked {
		return c.Views.ConfirmView(ctx, v, told)
	}
	c.mu.Lock()
	journal := c.slots[c.own] - 1
	if !c.alone || v.Phase == machine.ViewReady {
		c.mu.Unlock()
		return c.Views.ConfirmView(ctx, v, journal)
	}
	defer c.mu.Unlock()
	switch v.Phase {
	case machine.ViewStopping:
		v = c.newest
		v.Phase = machine.ViewStarting
		c.enterPhase(v, c.controller.generation(c.name)+1)
	default:
		c.alone = false
		c.enterPhase(c.newest, 0)
	}
	return nil
}

// Leave implements Views.
func (c *centralViews) Leave(ctx context.Context) error {
	c.space.SendReleases(ctx)
	err := c.Views.Leave(ctx)
	if err == nil {
		c.space.Close()
	}
	return err
}

// hideOwnEntry lets lvmlockd see that no other host uses a volume group: it counts the entries in nodes, and expects one. The
// master's must stay, or the kernel would take it for a new master. The kernel reads the entries only when it starts, and list
// adds this node's again before that.
func (s *space) hideOwnEntry() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := s.notes.Own.Number
	i := slices.IndexFunc(s.note.Members, func(m member) bool { return m.Number == own })
	if s.notes.Own.DLM != machine.DLMOfServers || !strings.HasPrefix(s.name, "lvm_") || len(s.note.Members) > 2 || i < 0 {
		return nil
	}
	s.note.Members = slices.Delete(s.note.Members, i, i+1)
	if err := s.save(); err != nil { // first, or the next process might start the kernel without this node
		return err
	}
	return s.rmdir(s.entry(own))
}

// generation returns the number with which the kernel was started last.
func (c *Controller) generation(name string) uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if note := c.notes.Lockspaces[name]; note != nil {
		return note.Generation
	}
	return 0
}

// noteGeneration notes it for the next process. It is written before the kernel is started.
func (c *Controller) noteGeneration(name string, generation uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if note := c.notes.Lockspaces[name]; note != nil {
		note.Generation = generation
	}
}

// assignSlots returns the slots of the members of a view, the same on all nodes: one more than the number of the journal. Those
// that have a journal keep it; the new ones get the lowest that are free. As in Linux, those of failed members are free: GFS2
// lets the mount wait for their replay.
//
// Nodes of two releases must agree, so the rule cannot change: a member gets either the slot that it would get if those were skipped, or one
// that no member would get then.
func assignSlots(v *machine.View) map[int]int {
	used := map[int]bool{masterSlot: true}
	for _, m := range slices.Concat(v.Members, v.Gone) {
		if journal := journalOf(m); journal != machine.NoJournal {
			used[journal+1] = true
		}
	}
	slots := map[int]int{central.Number: masterSlot}
	for _, m := range v.Members {
		at := journalOf(m) + 1
		if journalOf(m) == machine.NoJournal {
			for at = 1; used[at]; at++ {
			}
			used[at] = true
		}
		slots[m.Number] = at
	}
	reuseSlots(v, slots)
	return slots
}

// reuseSlots pairs the last new members with the lowest slots of failed ones. A view that is repeated after some members have
// told their journals gives the same pairs.
func reuseSlots(v *machine.View, slots map[int]int) {
	listed := v.Number
	if v.Phase == machine.ViewStopping {
		listed--
	}
	isNew := func(m machine.ViewMember) bool { return m.Joined == listed || journalOf(m) == machine.NoJournal }
	var free []int
	for _, gone := range v.Gone {
		journal := journalOf(gone)
		isKept := slices.ContainsFunc(v.Members, func(m machine.ViewMember) bool { return !isNew(m) && journalOf(m) == journal })
		if journal != machine.NoJournal && !isKept && !slices.Contains(free, journal+1) {
			free = append(free, journal+1)
		}
	}
	slices.Sort(free)
	for _, m := range slices.Backward(v.Members) {
		if !isNew(m) || len(free) == 0 {
			continue
		}
		if journalOf(m) == machine.NoJournal && !slices.Contains(slices.Collect(maps.Values(slots)), free[0]) {
			slots[m.Number] = min(slots[m.Number], free[0])
		}
		free = free[1:]
	}
}
