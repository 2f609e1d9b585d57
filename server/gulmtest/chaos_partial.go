package gulmtest

import "time"

// partialFaults leave a part slow or half broken until removePartialFaults.
var partialFaults = []fault{
	{3, "link delayed", (*Chaos).delayUplink},
	{2, "all links delayed", (*Chaos).delayAllUplinks},
	{2, "large packets dropped", (*Chaos).dropLargePackets},
	{2, "new connections blocked", (*Chaos).blockNewConnections},
	{2, "disk slow", (*Chaos).slowDisk},
	{2, "all disks slow", (*Chaos).slowAllDisks},
	{2, "fence device unreachable", (*Chaos).cutFenceRoute},
}

// longestSync is the sync time of the slowest simulated disk.
const longestSync = 1500 * time.Millisecond

// upTo returns limit for half of the faults. The others get less, which may be too little for an alarm.
func (x *Chaos) upTo(limit time.Duration) time.Duration {
	d := limit
	if x.roll("less", 2) == 0 {
		d = x.rollTime("time", int(limit.Milliseconds()))
	}
	x.Cluster.opt.Log.Info("latency", "is", d)
	return d
}

// roundTrip returns up to a sixth of the expiry time with which the cluster has started.
func (x *Chaos) roundTrip() time.Duration {
	opt := x.Cluster.opt
	return x.upTo(opt.HeartbeatRate * time.Duration(opt.AllowedMisses+1) / 6)
}

// anyMachine returns the master's for about half of the faults.
func (x *Chaos) anyMachine() string {
	switch x.roll("machine", 3) {
	case 0:
		return x.serverAt(0)
	case 1:
		return x.anyServer()
	}
	return x.anyNode()
}

func (x *Chaos) delayUplink() bool {
	x.Cluster.Net.SetRoundTrip(x.roundTrip(), x.anyMachine())
	return true
}

func (x *Chaos) delayAllUplinks() bool {
	x.Cluster.Net.SetRoundTrip(x.roundTrip())
	return true
}

func (x *Chaos) dropLargePackets() bool {
	x.Cluster.Net.DropLargePackets(x.anyMachine())
	return true
}

func (x *Chaos) blockNewConnections() bool {
	var opts []CutOption
	if x.roll("refused", 2) == 0 {
		opts = append(opts, Reset)
	}
	x.Cluster.Net.BlockNewConnections(x.anyMachine(), opts...)
	return true
}

func (x *Chaos) slowDisk() bool {
	x.Cluster.SetSyncTime(x.anyServer(), x.upTo(longestSync))
	return true
}

func (x *Chaos) slowAllDisks() bool {
	d := x.upTo(longestSync)
	for _, name := range x.servers() {
		x.Cluster.SetSyncTime(name, d)
	}
	return true
}

func (x *Chaos) cutFenceRoute() bool {
	x.Cluster.SetFenceRoute(x.serverAt(0), false)
	return true
}

func (x *Chaos) removePartialFaults() {
	x.Cluster.Net.RepairUplinks()
	for _, name := range x.Cluster.serverNames() {
		x.Cluster.SetSyncTime(name, 0)
		x.Cluster.SetFenceRoute(name, true)
	}
}
