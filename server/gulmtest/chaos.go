package gulmtest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/view"
)

// Chaos injects faults into a running cluster for a while, then removes them and
// checks that the cluster recovers.
type Chaos struct {
	Cluster  *Cluster
	Workload *Workload
	Seed     *Seed
	// Lies lets fencers say that they succeeded when they did not. Only careful
	// workloads survive that, on nodes that are not paused: a paused one cannot stop
	// in time.
	Lies bool
	// BadDisks lets disks of lock servers forget and lie when their machines lose power.
	BadDisks bool
	// Upgrade replaces the programs of lock servers by older and newer ones.
	Upgrade bool
	// Reconfigure adds, removes and replaces lock servers, their disks, and nodes. It needs at least
	// three servers and one spare machine.
	Reconfigure bool
	// Fault is planted, to be found.
	Fault plantedFault
	// Beside, if not nil, runs during the faults. The recovery is checked after it has returned.
	Beside func()

	choices  uint64 // of the present step
	disks    badDisks
	operator operator
	initial  *ccs.Config // the configuration at the begin
	stops    int         // of servers by themselves
}

// limits of the recovery after the last fault was mended. A fence that hangs is
// given up after agentLimit, and a node to which it may still do something is held
// for the time limits of start, agent and device together, 95 s.
const (
	mendLimit = agentLimit + 3*time.Minute
	bootLimit = 15 * time.Second
)

// Run injects faults for about d of simulated time and checks the recovery. The faults depend only on the seed, on d and on
// the options.
func (x *Chaos) Run(d time.Duration) { x.run(x.plan(d)) }

func (x *Chaos) run(plan []step) {
	c := x.Cluster
	began := time.Now()
	x.initial = c.Config
	x.operator.installed, x.operator.oldDisks = c.Config.Lock.Servers, map[string]*replica.Memory{}

	ctx, cancel := context.WithCancel(context.Background())
	var operator sync.WaitGroup
	operator.Go(func() { x.bootNodes(ctx) })
	operator.Go(func() { x.checkStatus(ctx) })
	defer operator.Wait()
	defer cancel()

	var beside sync.WaitGroup
	defer beside.Wait()
	if x.Beside != nil {
		beside.Go(x.Beside)
	}

	for _, s := range plan {
		if c.t.Failed() {
			break
		}
		x.inject(s)
		if x.BadDisks || x.Reconfigure {
			x.copyDisks()
		}
		x.supervise()
		time.Sleep(s.pause)
		if s.heals {
			c.Net.HealAll()
		}
	}
	if c.t.Failed() {
		return
	}
	x.Workload.KeepMounts()
	x.removeFaults()
	beside.Wait()
	x.checkRecovery()
	x.Seed.Campaign.Hours.Add(time.Since(began))
}

// supervise does the routine work of service managers and operators.
func (x *Chaos) supervise() {
	if x.BadDisks || x.Reconfigure {
		x.superviseServers()
	}
	if x.Reconfigure {
		x.followChanges(false)
	}
}

// repair undoes what may stand in the way of a fault.
func (x *Chaos) repair() {
	x.removeFaults()
	x.supervise()
}

// bootNodes boots nodes that are off, as an operator does.
func (x *Chaos) bootNodes(ctx context.Context) {
	rnd := x.Seed.Rand("operator")
	for ctx.Err() == nil {
		for _, name := range x.Cluster.NodeNames() {
			if rnd.IntN(3) == 0 && !x.Cluster.Node(name).Up() && x.operator.mayBoot(name) {
				x.Workload.Boot(name)
			}
		}
		timing.Sleep(ctx, time.Duration(rnd.IntN(int(bootLimit/3))))
	}
}

// fault is a kind of fault. do reports whether it has occurred. If not it is called again, so it may prepare for that.
type fault struct {
	weight int // how often it is chosen, among the others
	what   string
	do     func(*Chaos) bool
}

// faults are the kinds of fault that are always chosen from.
var faults = []fault{
	{3, "server restarted", (*Chaos).restartAnyServer},
	{3, "node killed", (*Chaos).killNode},
	{3, "host paused", (*Chaos).pauseHost},
	{3, "node cut off", (*Chaos).cutNode},
	{2, "one-way cut", (*Chaos).cutOneWay},
	{2, "slow link", (*Chaos).slowLink},
	{2, "fencer faulty", (*Chaos).breakFencer},
	{2, "times changed", (*Chaos).changeTimes},
}

// standbyFaults are added for a cluster that can do without one of its servers.
var standbyFaults = []fault{
	{3, "master killed", (*Chaos).killMaster},
	{2, "server killed", (*Chaos).killServer},
	{3, "servers partitioned", (*Chaos).partitionServers},
	{3, "node behind a standby", (*Chaos).cutBehindStandby},
	{2, "connections broken", (*Chaos).breakConnections},
	{1, "quorum lost", (*Chaos).loseQuorum},
	{1, "server shut down", (*Chaos).shutdownServer},
}

// servers returns the machines on which lock servers are to run.
func (x *Chaos) servers() []string { return x.operator.installed }

// down reports whether a server does not run: killed, shut down, or fenced.
func (x *Chaos) down(name string) bool { return x.Cluster.Server(name) == nil }

// mayKill keeps a quorum of server processes alive.
func (x *Chaos) mayKill() bool {
	up := 0
	for _, name := range x.servers() {
		if !x.down(name) {
			up++
		}
	}
	return up-1 > len(x.servers())/2
}

func (x *Chaos) kill(name string) bool {
	if name == "" || x.down(name) {
		return false
	}
	x.Cluster.KillServer(name)
	return true
}

func (x *Chaos) killMaster() bool {
	return x.mayKill() && x.kill(x.target("master", x.Cluster.Master()))
}
func (x *Chaos) killServer() bool { return x.mayKill() && x.kill(x.anyServer()) }

func (x *Chaos) restartServer() bool {
	for _, name := range x.servers() {
		if x.down(name) && x.start(name) {
			return true
		}
	}
	return false
}

// restartAnyServer starts a server that is down. If there is none it kills one first.
func (x *Chaos) restartAnyServer() bool {
	return x.restartServer() || x.kill(x.anyServer()) && x.restartServer()
}

// loseQuorum kills all servers but one for a while.
func (x *Chaos) loseQuorum() bool {
	for _, name := range without(x.servers(), x.anyServer()) {
		x.kill(name)
	}
	time.Sleep(time.Duration(5+x.roll("length", 20)) * time.Second)
	x.restartServer()
	return true
}

func (x *Chaos) shutdownServer() bool {
	name := x.anyServer()
	return !x.down(name) && x.mayKill() && x.shutdown(name)
}

// shutdown stops a server cleanly. It reports false if that was refused, or no master could be told.
func (x *Chaos) shutdown(name string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return x.Cluster.ShutdownServer(ctx, name, false) == nil
}

// needUp reports whether a host runs. A node that does not is booted for the next attempt, even if it was to be removed.
func (x *Chaos) needUp(name string) bool {
	if !slices.Contains(x.Cluster.NodeNames(), name) {
		return !x.down(name)
	}
	if x.Cluster.Node(name).Up() {
		return true
	}
	if name == x.operator.node {
		x.followNode(true)
	}
	x.Workload.Boot(name)
	return false
}

func (x *Chaos) killNode() bool {
	n := x.Cluster.Node(x.anyNode())
	if !x.needUp(n.Name) {
		return false
	}
	n.Kill()
	return true
}

// pauseHost stops a host for a time around the expiry time.
func (x *Chaos) pauseHost() bool {
	pick := x.anyNode
	if x.Lies || x.roll("a server", 2) == 0 {
		pick = x.anyServer
	}
	name := pick()
	if !x.needUp(name) {
		return false
	}
	h := x.Cluster.Net.Host(name)
	h.Pause()
	time.Sleep(x.rollTime("length", 10_000))
	h.Resume()
	return true
}

// partitionServers splits the hosts into two groups, each with a server.
func (x *Chaos) partitionServers() bool {
	servers := x.shuffled("servers", x.byRole())
	a, b := []string{servers[0]}, []string{servers[1]}
	for i, name := range slices.Concat(x.Cluster.NodeNames(), servers[2:]) {
		if x.roll(fmt.Sprint("side ", i), 2) == 0 {
			a = append(a, name)
		} else {
			b = append(b, name)
		}
	}
	x.target("one side", fmt.Sprint(a))
	x.Cluster.Net.Partition(a, b)
	return true
}

// cutNode separates one node from some servers, or all.
func (x *Chaos) cutNode() bool {
	node, servers := x.anyNode(), x.shuffled("servers", x.byRole())
	if !x.needUp(node) {
		return false
	}
	if x.roll("some", 2) == 0 {
		servers = servers[:1+x.roll("count", len(servers))]
	}
	x.Cluster.Net.Partition([]string{node}, servers)
	return true
}

// cutBehindStandby leaves a node a single standby, which forwards its stream. That one is paused, killed, cut off from the
// other servers, or left alone.
func (x *Chaos) cutBehindStandby() bool {
	net, standby, node := x.Cluster.Net, x.anyStandby(), x.anyNode()
	others := without(x.servers(), standby)
	if x.down(standby) || !x.needUp(node) {
		return false
	}
	net.Partition([]string{node}, others)
	net.Heal(node, standby)
	time.Sleep(x.rollTime("length", 10_000))
	if x.Cluster.forwards(standby) {
		x.Seed.Campaign.Sometimes.Hit("stream forwarded")
	}
	switch x.roll("then", 4) {
	case 0:
		net.Host(standby).Pause()
		time.Sleep(x.rollTime("pause", 10_000))
		net.Host(standby).Resume()
	case 1:
		return !x.mayKill() || x.kill(standby)
	case 2:
		net.Partition([]string{standby}, others)
		time.Sleep(x.rollTime("cut", 15_000))
	}
	return true
}

func (x *Chaos) cutOneWay() bool {
	from, to := x.anyLink()
	if !x.needUp(from) || !x.needUp(to) {
		return false
	}
	x.Cluster.Net.CutOneWay(from, to)
	return true
}

func (x *Chaos) slowLink() bool {
	from, to := x.anyLink()
	if !x.needUp(from) || !x.needUp(to) {
		return false
	}
	x.Cluster.Net.SetDelay(from, to, x.rollTime("delay", 300), 50*time.Millisecond)
	return true
}

// breakConnections ends those between a server and the others.
func (x *Chaos) breakConnections() bool {
	server := x.anyServer()
	if x.down(server) {
		return false
	}
	for _, other := range x.servers() {
		x.Cluster.Net.Break(server, other)
	}
	return true
}

// removeFaults undoes all faults.
func (x *Chaos) removeFaults() {
	for _, name := range x.Cluster.NodeNames() {
		x.Cluster.Power.Set(name, fencetest.Behaviour{})
	}
	x.Cluster.Net.HealAll()
	for _, a := range append(append([]string(nil), x.servers()...), x.Cluster.NodeNames()...) {
		for _, b := range x.servers() {
			x.Cluster.Net.SetDelay(a, b, 0, 0)
			x.Cluster.Net.SetDelay(b, a, 0, 0)
		}
	}
	for x.restartServer() {
	}
}

// checkRecovery demands that everything works again within mendLimit: a master, no
// pending fence, every node completes rounds, and all replicas agree.
func (x *Chaos) checkRecovery() {
	c := x.Cluster
	if x.Reconfigure {
		x.completeChanges()
	}
	var repair sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	defer repair.Wait()
	defer cancel()
	repair.Go(func() { x.restartServers(ctx) })

	c.AwaitMaster(mendLimit)
	before := map[string]int{}
	for _, name := range c.NodeNames() {
		before[name] = x.Workload.Rounds(name)
	}
	for _, name := range c.NodeNames() {
		c.Await(mendLimit, "rounds of "+name, func() bool { return x.Workload.Rounds(name) > before[name]+3 })
	}

	c.Await(mendLimit, "the end of all fences", func() bool { return x.pendingFences() == 0 })
	x.countFences()
	x.checkPower()
	c.Await(mendLimit, "the end of all recoveries", x.allReplayed)
	c.Await(mendLimit, "the end of all changes of members", x.viewsReady)
	x.checkCallsEnd()
	x.Seed.Campaign.Sometimes.Add("recoverer died", c.Disk.RecoverersDied())

	for _, name := range c.NodeNames() {
		c.Node(name).die()
		c.Node(name).wait()
	}
	c.Await(mendLimit, "equal replicas", x.replicasAgree)
}

// countFences counts what happens sometimes: fenced servers, pauses of fencing.
func (x *Chaos) countFences() {
	for _, call := range x.Cluster.Power.Calls() {
		if x.Cluster.Config.IsServer(call.Plan.Node) {
			x.Seed.Campaign.Sometimes.Hit("server fenced")
		}
	}
	if s := x.Cluster.Server(x.Cluster.Master()); s != nil {
		s.View(func(st *state.State) {
			for range st.Breaker().Trips {
				x.Seed.Campaign.Sometimes.Hit("fencing paused")
			}
		})
	}
}

// allReplayed reports whether no journal is dirty, and no record of a boot that is
// over has not been replayed.
func (x *Chaos) allReplayed() bool {
	if x.Cluster.Disk.Unreplayed() != "" {
		return false
	}
	clean := false
	if s := x.Cluster.Server(x.Cluster.Master()); s != nil {
		s.View(func(st *state.State) {
			clean = len(st.Retained().All()) == 0
		})
	}
	return clean
}

// viewsReady reports whether no member of a lockspace is waited for.
func (x *Chaos) viewsReady() bool {
	ready := false
	if s := x.Cluster.Server(x.Cluster.Master()); s != nil {
		s.View(func(st *state.State) {
			ready = !slices.ContainsFunc(st.Views().All(), func(v view.View) bool { return v.Phase != view.Ready })
		})
	}
	return ready
}

func (x *Chaos) pendingFences() int {
	pending := 1
	if s := x.Cluster.Server(x.Cluster.Master()); s != nil {
		s.View(func(st *state.State) { pending = len(st.Members().Pending()) })
	}
	return pending
}

// replicasAgree compares the states of all servers at the same index.
func (x *Chaos) replicasAgree() bool {
	type mark struct {
		index, digest, locks uint64
	}
	var marks []mark
	for _, name := range x.servers() {
		s := x.Cluster.Server(name)
		if x.disks.liar(name) || s == nil && name == x.disks.brokenServer() {
			continue
		}
		if s == nil {
			return false
		}
		s.View(func(st *state.State) {
			if err := st.Check(); err != nil {
				x.Cluster.t.Errorf("server %s: %v", name, err)
			}
			marks = append(marks, mark{st.Index(), st.Digest(), st.Locks().Digest()})
			for _, n := range st.Members().Nodes() {
				if n.Fence.State == member.FenceSucceeded {
					x.Seed.Campaign.Sometimes.Hit("fence succeeded")
				}
			}
		})
	}

	for _, m := range marks[1:] {
		if m.index != marks[0].index {
			return false
		}
		if m != marks[0] {
			x.Cluster.t.Errorf("replicas differ at index %d: %v", m.index, marks)
		}
	}
	return true
}

// restartServers starts servers whose machine was fenced late, as an operator does.
func (x *Chaos) restartServers(ctx context.Context) {
	for ctx.Err() == nil {
		timing.Sleep(ctx, bootLimit)
		if ctx.Err() == nil {
			x.superviseServers()
			x.restartServer()
		}
	}
}
