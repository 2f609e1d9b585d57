package dlm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/central"
	"lock_gulmd/client/kernel/internal/nodewait"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// Folders of the kernel.
const (
	dlmModule  = "/sys/module/dlm"
	dlmConfig  = "/sys/kernel/config/dlm"
	cluster    = dlmConfig + "/cluster"
	comms      = cluster + "/comms"
	lockspaces = "/sys/kernel/dlm"
	gfs2       = "/sys/fs/gfs2"
)

// Servers is what the package uses of the lock servers.
type Servers interface {
	// Incarnation is that of this node.
	Incarnation() uint64
	// Session is that of the node daemon. A restart of the daemon keeps it.
	Session() uint64
	// Expiry is the time after which the servers expire a silent node.
	Expiry() time.Duration
	// Nodes returns all nodes of the cluster.
	Nodes(ctx context.Context) ([]client.NodeInfo, error)
	// JoinViews joins the lockspace for one of the kernel, also if the process before has joined it.
	JoinViews(ctx context.Context, name string, how client.JoinOptions) (Views, error)
	// KernelDLM returns how the kernels share their locks, 0 while that is not known.
	KernelDLM() machine.KernelDLM
	// ShowSilentPeers tells which members do not answer.
	ShowSilentPeers(peers []machine.SilentPeer)
	// ShowKernelUses says for what the machine uses lockspaces, by lockspace, and whether one is a GFS2 whose rename can crash.
	ShowKernelUses(uses map[string]string, oldGFS2 bool)
	// ShowKernelStorage says which journals and legs the kernel has, by lockspace.
	ShowKernelStorage(storage map[string]*gulmv1.KernelStorage)
	// ServedRanges returns the byte ranges in a lockspace that this node serves by itself, in the files whose names are wanted.
	ServedRanges(lockspace string, wanted func(name string) bool) []*gulmv1.RangeFile
	// SendKernelLocks sends a part of the answer to a question; see ListLocks.
	SendKernelLocks(part *gulmv1.KernelLocks)
}

// Views is a lockspace of the lock servers; see client.Lockspace.
type Views interface {
	EnterViews(ctx context.Context, onView func(machine.View)) error
	ConfirmView(ctx context.Context, v machine.View, journal int) error
	LeaveViews(ctx context.Context, withdrawn bool) error
	Leave(ctx context.Context) error
	RenewViews(ctx context.Context) error
	// Locks are those of the kernel, if the lock servers manage them.
	central.Locks
}

// Config says whose DLM is controlled.
type Config struct {
	Cluster, Node string
	// RunDir is a folder that is emptied by a boot.
	RunDir string
	Kernel Kernel
	// Master answers the kernel if the lock servers manage its locks.
	Master *central.Master
	// Waits gets what operators should see in the status; it may be nil.
	Waits *nodewait.List
	// OnProtocol is called before the kernel's first mount with a protocol. It may be nil, and must not block.
	OnProtocol func(machine.KernelDLM)
	// PanicOnOops: kernel.panic_on_oops is set before a lockspace is joined or taken over.
	PanicOnOops bool
	Log         *slog.Logger
}

// Controller controls the DLM of one machine.
type Controller struct {
	Config
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup
	// servers is set by Start.
	servers Servers
	// ready: the DLM is controlled.
	ready atomic.Bool
	// listing: ListLocks has not finished.
	listing atomic.Bool
	// published is the part of a queryState that mu guards.
	published atomic.Pointer[queryState]
	repetition

	// mu guards the rest, and what the kernel is told.
	mu     sync.Mutex
	notes  *notes
	spaces map[string]*space
	probes map[node]*probe // those that are running
	failed error
	// foreign are lockspaces that the kernel had before any node daemon controlled it.
	foreign []string
	// lastLeft is when a lockspace was last left or refused, or else when this process started.
	lastLeft time.Time
	// removing: an entry in comms is being removed without mu, so none may be added.
	removing bool
}

// New reads what the process before has left. The kernel is controlled after Start.
func New(cfg Config) (*Controller, error) {
	notes, err := readNotes(cfg.RunDir)
	if err != nil {
		return nil, fmt.Errorf("read the previous node daemon's record of the kernel DLM: %w", err)
	}
	c := &Controller{Config: cfg, notes: notes, spaces: map[string]*space{}, probes: map[node]*probe{}, lastLeft: time.Now()}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.publish()
	c.listen()
	return c, nil
}

// Start takes over the kernel's DLM, and returns when file systems can be mounted. For that it may wait for the
// lock servers until Close. On a machine without the module dlm it returns at once, and goes on when the module is loaded.
// It also returns after a failure, and keeps trying. If another program controls the DLM, that is logged, and the kernel is left alone.
func (c *Controller) Start(servers Servers) {
	c.servers = servers
	events := make(chan Event, 64)
	c.tasks.Go(func() {
		defer close(events)
		c.receive(events)
	})
	c.takeOver()
	c.tasks.Go(c.watchPeers)
	c.tasks.Go(c.watchUses)
	states := make(chan []client.NodeInfo)
	c.tasks.Go(func() { c.watchShutdown(states) })
	c.tasks.Go(func() {
		for {
			select {
			case nodes := <-states:
				c.removeFormerPeers(nodes)
			case <-c.due:
				c.catchUp()
			case e, open := <-events:
				if !open {
					return
				}
				c.handle(e)
			}
		}
	})
}

// receive passes uevents on until Close.
func (c *Controller) receive(events chan<- Event) {
	pass := func(e Event) {
		select {
		case events <- e:
		case <-c.ctx.Done():
		}
	}
	for {
		err := c.Kernel.Events(c.ctx, pass)
		if c.ctx.Err() != nil {
			return
		}
		if c.ready.Load() {
			c.Log.Warn("uevents of the kernel are not received", "err", err)
		}
		if !timing.Sleep(c.ctx, retryPause) {
			return
		}
	}
}

// Close ends the control. The kernel's lockspaces go on, and the next process takes them over.
func (c *Controller) Close() {
	c.cancel()
	c.tasks.Wait()
	if c.Master != nil {
		c.Master.Close()
	}
}

// Lockspaces returns the lockspaces of the kernel. While there are any, the node must not log out.
func (c *Controller) Lockspaces() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	names := make([]string, 0, len(c.notes.Lockspaces))
	for name := range c.notes.Lockspaces {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// MountOf returns the number of the present mount of the lockspace with an ID, and false if the kernel does not have the lockspace.
// All processes get the same number. It is 0 if the mount began under release 0.5.0.
func (c *Controller) MountOf(id uint32) (uint64, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, note := range c.notes.Lockspaces {
		if ID(name) == id {
			return note.Mount, true
		}
	}
	return 0, false
}

// Number returns the number of this node in the DLM, 0 while the DLM is not controlled.
func (c *Controller) Number() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.notes.Own.Number
}

// findOwn returns what the kernel is told of this node. The next process needs no lock server for it.
func (c *Controller) findOwn() (own, error) {
	if c.notes.Own.Number != 0 && c.notes.Incarnation == c.servers.Incarnation() {
		return c.notes.Own, nil
	}
	return c.askOwn()
}

// askOwn asks the lock servers.
func (c *Controller) askOwn() (own, error) {
	dlm := c.servers.KernelDLM()
	for ; dlm == 0 && timing.Sleep(c.ctx, pollPeriod); dlm = c.servers.KernelDLM() { // the servers say so at once
	}
	nodes, err := c.clusterFor(dlm).Nodes(c.ctx)
	if err != nil {
		return own{}, err
	}
	for _, n := range nodes {
		if n.Name == c.Node {
			return own{n.Number, n.Addresses, dlm}, nil
		}
	}
	return own{}, gulmerr.New(gulmerr.ErrUnknownNode, "node %s is not in nodes.ccs", c.Node)
}

// prepare writes what must be known before the first mount. The caller holds mu.
func (c *Controller) prepare() error {
	former := c.notes.Peers[c.notes.Own.Number]
	known, err := c.Kernel.ReadDir(comms)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	hasOwn := slices.Contains(known, strconv.Itoa(c.notes.Own.Number))
	isUnfinished := c.notes.AddingOwn && hasOwn && len(known) == 1
	if len(known) > 0 && former == nil && !isUnfinished {
		return gulmerr.New(gulmerr.ErrInUse, "another process has configured it in this boot: stop that process and reload "+
			"the module dlm, or set kernel_dlm = false")
	}
	if err := c.mkdir(cluster); err != nil {
		return err
	}
	for _, s := range []struct{ key, value string }{{"cluster_name", c.Cluster}, {"recover_callbacks", "1"}, {"protocol", protocolOf(c.notes.Own.DLM)}} {
		path := cluster + "/" + s.key
		if now, err := c.Kernel.ReadFile(path); err == nil && now == s.value {
			continue
		}
		if err := c.Kernel.WriteFile(path, s.value); err != nil {
			return err
		}
	}
	c.prepareProtocol()
	if former != nil && hasOwn && !c.notes.AddingOwn {
		return nil
	}
	return c.addOwn()
}

// addOwn makes this node's entry in comms. Without the note, half an entry would pass for a whole one, or for that of another
// program. The caller holds mu.
func (c *Controller) addOwn() error {
	c.notes.AddingOwn = true
	if err := c.save(); err != nil {
		return err
	}
	if err := c.addPeer(c.notes.Own.Number, c.servers.Incarnation(), c.notes.Own.Addresses); err != nil {
		return err
	}
	c.notes.AddingOwn = false // saved before any lockspace starts
	return nil
}

// restore goes on with the lockspaces that the kernel has. After an error it has changed nothing. The caller holds mu.
func (c *Controller) restore() error {
	present, err := c.Kernel.ReadDir(lockspaces)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	isLater := c.notes.Incarnation != c.servers.Incarnation()
	hasFailed := isLater && slices.ContainsFunc(present, func(name string) bool { return c.notes.Lockspaces[name] != nil })
	waiting, err := c.waiting()
	if err != nil && len(present) > 0 && !hasFailed { // without the log, a mount that only waits would be a reason for a fence
		return err
	}
	if isLater {
		// A lockspace is noted before its start, so a mount that has only been waiting for a daemon has never had a lock.
		isNew := func(name string) bool { return c.notes.Lockspaces[name] == nil && waiting[name] == "joining" }
		if earlier := slices.DeleteFunc(slices.Clone(present), isNew); len(earlier) > 0 {
			why := c.fail(gulmerr.New(gulmerr.ErrNodeExpired, "this machine has failed, and still has kernel lockspaces from before the failure: %v", earlier))
			c.Log.Error("machine has to be restarted", "err", why)
			c.Waits.Set(waitFailed, why.Error())
			return nil
		}
		c.notes.Incarnation, c.notes.FailedSession = c.servers.Incarnation(), 0
		c.notes.Lockspaces = map[string]*spaceNote{}
	}
	if c.notes.FailedSession == c.servers.Session() {
		c.failed = errFailedBefore
	}
	for name, note := range c.notes.Lockspaces {
		if asked, logged := waiting[name]; logged {
			// The process before may have answered without noting it, and may have missed a uevent.
			left := note.Leaving && asked != "leaving"
			note.Joining, note.Leaving = asked == "joining", asked == "leaving"
			if left {
				delete(c.notes.Lockspaces, name)
			}
		}
		if !note.Leaving && !slices.Contains(present, name) {
			delete(c.notes.Lockspaces, name)
		}
	}
	for name, asked := range waiting {
		if asked == "joining" && c.notes.Lockspaces[name] == nil {
			c.notes.Lockspaces[name] = newSpaceNote()
		}
	}
	// A full run directory must not end the fcntl locks. Each step saves the notes before it changes the kernel, and is repeated until it can.
	if err := c.save(); err != nil {
		c.Log.Error("kernel lockspace is not noted", "err", err)
	}
	for name := range c.notes.Lockspaces {
		c.follow(name)
	}
	for _, name := range present {
		if c.notes.Lockspaces[name] == nil {
			c.Log.Warn("kernel lockspace is not controlled, it is older than the node daemon", "lockspace", name)
			c.foreign = append(c.foreign, name)
		}
	}
	return nil
}

// waiting returns what the kernel's log says of the lockspaces: "joining" or "leaving" while the
// kernel waits for event_done, "" if it has got it. Lockspaces that the log has forgotten are missing.
func (c *Controller) waiting() (map[string]string, error) {
	lines, err := c.Kernel.Log()
	if err != nil {
		return nil, fmt.Errorf("read the kernel's log: %w", err)
	}
	last := map[string]string{}
	for _, line := range lines {
		if name, asked := parseLog(line); name != "" {
			last[name] = asked
		}
	}
	return last, nil
}

// handle does what a uevent asks for.
func (c *Controller) handle(e Event) {
	kind, name := path.Split(e.Path)
	switch {
	case e.Action == "":
		c.rescan()
	case e.Action == "add" && e.Path == "/module/dlm":
		c.awaitModule()
	case !c.ready.Load():
	case kind == "/kernel/dlm/" && e.Action == "online":
		c.join(name)
	case kind == "/kernel/dlm/" && e.Action == "offline":
		c.leave(name, slices.Contains(e.Env, "RELEASE_RECOVER=1"))
	case kind == "/fs/gfs2/" && e.Action == "offline":
		c.acknowledgeWithdrawal(name)
	}
}

// awaitModule takes over when configfs has what the module that is being loaded adds. The uevent comes before the module's
// initialization, and none follows, so only the module's removal ends the wait.
func (c *Controller) awaitModule() {
	for d := pollPeriod; !c.exists(dlmConfig) && c.exists(dlmModule); d = min(d+pollPeriod, retryPause) {
		if !timing.Sleep(c.ctx, d) {
			return
		}
	}
	c.takeOver()
}

// rescan finds out what the kernel waits for after uevents have been lost.
func (c *Controller) rescan() {
	if !c.ready.Load() {
		return
	}
	fileSystems, _ := c.Kernel.ReadDir(gfs2) // it is missing while there is no GFS2
	for _, name := range fileSystems {
		if withdrawn, _ := c.Kernel.ReadFile(gfs2 + "/" + name + "/withdraw"); withdrawn == "1" {
			c.acknowledgeWithdrawal(name)
		}
	}
	waiting, err := c.waiting()
	c.Waits.Track(waitUevents, "uevents were lost, so mounts and unmounts may wait", err)
	if err != nil {
		if c.repeatLater(err) {
			c.Log.Error("kernel lockspaces may wait, uevents were lost", "err", err)
		}
		return
	}
	for name, asked := range waiting {
		switch asked {
		case "joining":
			c.join(name)
		case "leaving":
			c.leave(name, false)
		}
	}
}

// join follows a lockspace that the kernel joins. A repeated call changes nothing.
func (c *Controller) join(name string) {
	if present, err := c.Kernel.ReadDir(lockspaces); err == nil && !slices.Contains(present, name) {
		return // the kernel waits for no answer
	}
	for {
		c.mu.Lock()
		s := c.spaces[name]
		note := c.notes.Lockspaces[name]
		if s == nil {
			c.notes.Lockspaces[name] = newSpaceNote()
			if err := c.save(); err != nil {
				c.Log.Error("kernel lockspace is not noted", "lockspace", name, "err", err)
			}
			c.follow(name)
			c.spaces[name].unanswered = true
		}
		c.mu.Unlock()
		if s == nil || note != nil && !note.Leaving {
			return
		}
		select { // the kernel has just been told that it has left
		case <-s.ended:
		case <-c.ctx.Done():
			return
		}
	}
}

// leave begins to leave a lockspace. A repeated call changes nothing.
func (c *Controller) leave(name string, withdrawn bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, note := c.spaces[name], c.notes.Lockspaces[name]
	if s == nil || note == nil || note.Leaving {
		return
	}
	note.Leaving, note.Withdrawn = true, withdrawn
	if err := c.save(); err != nil {
		c.Log.Error("kernel lockspace is not noted", "lockspace", name, "err", err)
	}
	s.wake()
}

// follow starts what follows a lockspace until it is left. The caller holds mu.
func (c *Controller) follow(name string) {
	c.setPanicOnOops()
	s := &space{Controller: c, name: name, note: c.notes.Lockspaces[name], news: make(chan struct{}, 1), ended: make(chan struct{}), toldJournal: machine.NoJournal}
	c.spaces[name] = s
	c.publish()
	c.tasks.Go(s.run)
}

func (c *Controller) save() error {
	c.publish()
	return c.notes.save(c.RunDir)
}

// mkdir makes a folder that may exist.
func (c *Controller) mkdir(path string) error {
	if err := c.Kernel.Mkdir(path); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// rmdir removes a folder that may be missing.
func (c *Controller) rmdir(path string) error {
	if err := c.Kernel.Rmdir(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (c *Controller) exists(dir string) bool {
	_, err := c.Kernel.ReadDir(dir)
	return err == nil
}
