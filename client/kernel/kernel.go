// Package kernel connects the DLM of the Linux kernel to the lock servers, so that GFS2, OCFS2, Cluster MD and LVM run on
// unmodified kernels. It takes the place of dlm_controld. One process per machine may use it; that is normally gulm_noded.
//
// The order of calls is [Open], the node's login, [DLM.Start], [DLM.Leave], the end of the node's session, [DLM.Close].
// The kernel keeps its lockspaces and locks when the process ends, and the next process takes them over.
package kernel

import (
	"log/slog"
	"sync"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/central"
	"lock_gulmd/client/kernel/internal/dlm"
	"lock_gulmd/client/kernel/internal/fcntl"
	"lock_gulmd/client/kernel/internal/nodewait"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// DefaultFcntlTimeout is the usual Config.FcntlTimeout.
const DefaultFcntlTimeout = fcntl.DefaultTimeout

// Config says whose DLM is controlled. All fields but PanicOnOops, NodeSocket and System are required.
type Config struct {
	Cluster, Node string
	// RunDir is a directory that a boot empties. It holds what the next process needs to take over.
	RunDir string
	// FcntlTimeout is how long the lock servers may be silent before fcntl locks are rejected.
	FcntlTimeout time.Duration
	// PanicOnOops sets the sysctl kernel.panic_on_oops, for the whole machine, before a kernel lockspace is joined or taken over.
	PanicOnOops bool
	// NodeSocket is the path of a socket whose users may also run dlm_tool ls and dlm_tool status. If it is empty, nobody may.
	NodeSocket string
	// System is nil for the kernel of this machine. With another one, the machine gets no packet filter and no memory reserve.
	System System
	Log    *slog.Logger
}

// DLM is the kernel's DLM on this machine. Its methods are safe for concurrent use.
type DLM struct {
	control *dlm.Controller
	fcntl   *fcntlLocks
	limits  *limits
	ports   *ports
	left    sync.Once
	// nodeSocket is Config.NodeSocket.
	nodeSocket string
	// showWaits is nil unless ShowWaitsWith was called. It is a pointer because a DLM must stay comparable.
	showWaits *func([]machine.NodeWait)
}

// Open reads what the previous process has recorded of the kernel's lockspaces, and starts to answer fcntl locks.
func Open(cfg Config) (*DLM, error) {
	ports := newPorts(cfg)
	var onProtocol func(machine.KernelDLM)
	if cfg.System == nil {
		cfg.System, onProtocol = linux{ports: ports}, ports.guard
	}
	limits := newLimits(cfg)
	control, err := dlm.New(dlm.Config{
		Cluster: cfg.Cluster, Node: cfg.Node, RunDir: cfg.RunDir, Kernel: cfg.System, Log: cfg.Log, Waits: &nodewait.List{},
		Master:      central.New(central.Config{Dir: cfg.RunDir, Listen: cfg.System.Listen, Log: cfg.Log, OnLimit: limits.Blocked}),
		PanicOnOops: cfg.PanicOnOops, OnProtocol: onProtocol,
	})
	if err != nil {
		return nil, err
	}
	limits.start(control.Master, control.Waits)
	return &DLM{control: control, limits: limits, ports: ports, fcntl: startFcntl(cfg, control), nodeSocket: cfg.NodeSocket}, nil
}

// ShowWaitsWith passes the DLM's waits to show instead of machine.Login.ShowWaits, for a caller that has waits of its own. Call it before
// Start. show must not block.
func (d *DLM) ShowWaitsWith(show func([]machine.NodeWait)) { d.showWaits = &show }

// Start takes the DLM over. It returns when file systems can be mounted, or after Leave. Call it once.
func (d *DLM) Start(node *client.Node) {
	d.fcntl.node.Store(node)
	show := client.Internal().Machine(node).ShowWaits
	if d.showWaits != nil {
		show = *d.showWaits
	}
	d.control.Waits.ShowWith(show)
	d.control.Start(dlm.NewSession(node))
	if d.nodeSocket != "" {
		d.control.ServeQueries(dlm.QueryAddress, d.nodeSocket, func() bool { return hasMaster(node) })
	}
	d.ports.watch(d.control)
}

// hasMaster reports whether a master answers the node. Heartbeats show an outage late, and the stream does not show a silent one.
func hasMaster(node *client.Node) bool {
	return node.State() == client.StateSafe && node.Master() != ""
}

// Lockspaces returns the kernel's lockspaces. While there are any, the node must not log out.
func (d *DLM) Lockspaces() []string { return d.control.Lockspaces() }

// Holds reports whether the kernel may hold locks of the cluster.
func (d *DLM) Holds() bool { return d.control.Holds() }

// LeftHolding is Holds for a process that does not call Open: an earlier process may have left lockspaces in the kernel.
func LeftHolding(runDir string) bool { return dlm.LeftHolding(runDir) }

// ListLocks answers a query of the lock servers in the background; see machine.Config.OnKernelLocks.
func (d *DLM) ListLocks(q *gulmv1.KernelLocksQuery) { d.control.ListLocks(q) }

// Err returns why the machine has to be fenced, or nil. After an error the node must stop its heartbeats.
func (d *DLM) Err() error { return d.control.Err() }

// FailsAfter returns the session in which an earlier process has asked for the fence, 0 for none. While the node has that session, it
// must have been silent for the returned time before it logs in.
func (d *DLM) FailsAfter() (uint64, time.Duration) { return d.control.FailsAfter() }

// Leave leaves the lockspaces and all unanswered requests to the next process.
func (d *DLM) Leave() {
	d.left.Do(func() {
		d.fcntl.stop()
		d.limits.stop()
		d.ports.stop()
		d.control.Close()
	})
}

// Close calls Leave and waits until all work has ended. Close the node first: calls to the lock servers end with it.
func (d *DLM) Close() {
	d.Leave()
	d.fcntl.running.Wait()
	d.limits.running.Wait()
	d.ports.wait()
}

// Mount is a mounted GFS2 or OCFS2.
type Mount struct {
	// Path is the mount point, and Device the block device as "major:minor".
	Path, Device string
	// Lockspace is the name of its lockspace on the lock servers.
	Lockspace string
}

// Mounts returns the cluster file systems on this machine. It finds an OCFS2 only if the caller may read its device.
func Mounts() []Mount {
	var mounts []Mount
	for _, m := range dlm.Mounts(dlm.Linux{}) {
		mounts = append(mounts, Mount{Path: m.Path, Device: m.Device, Lockspace: m.Lockspace})
	}
	return mounts
}

// Device is a block device that a kernel lockspace protects: that of a file system, an array, or an active logical volume.
type Device struct {
	// Lockspace is the name on the lock servers. It is empty for an OCFS2 that has not been identified yet.
	Lockspace string
	// Number is "major:minor".
	Number string
	// Mounted reports whether the device is in the caller's mount table.
	Mounted bool
}

// Devices returns the devices of this machine's lockspaces, without reading from any. runDir is Config.RunDir.
func Devices(runDir string) []Device {
	var devices []Device
	for _, d := range dlm.Devices(dlm.Linux{}, runDir) {
		devices = append(devices, Device(d))
	}
	return devices
}
