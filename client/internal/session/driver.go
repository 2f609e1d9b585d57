package session

import (
	"sync/atomic"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Driver is a Node as the kernel's driver uses it. It answers the servers' questions about the kernel, and reports on its behalf.
type Driver struct {
	*Node
	kernelDLM atomic.Int32
	// kernelLocks are not sent yet. The node's lock protects them.
	kernelLocks []*gulmv1.KernelLocks
}

// Driver returns the node for the kernel's driver.
func (n *Node) Driver() *Driver { return &n.driver }

// KernelSpace is a Lockspace as the kernel's driver uses it: with views, locks that outlast the process, delegated inodes, and byte
// ranges that need no goroutine.
type KernelSpace struct {
	*Lockspace
	// membership is nil unless the process takes part in the views. The node's lock protects it.
	membership *membership
}

// Kernel returns the lockspace for the kernel's driver.
func (ls *Lockspace) Kernel() *KernelSpace { return &ls.kernel }

// resume is called when a stream begins. The caller holds mu.
func (d *Driver) resume() {
	d.kernelLocks = nil // another stream has the question
	for _, ls := range d.spaces {
		if m := ls.kernel.membership; m != nil {
			m.resume()
		}
	}
}

// handle takes what a message says for the kernel. The caller does not hold mu.
func (d *Driver) handle(message *gulmv1.SessionReply) {
	if len(message.GetServers()) > 0 {
		d.kernelDLM.Store(int32(message.GetKernelDlm()))
	}
	if q := message.GetKernelLocks(); q != nil && d.cfg.OnKernelLocks != nil {
		d.cfg.OnKernelLocks(q)
	}
}

// KernelDLM returns how the kernels of the cluster share the locks of their file systems, 0 while that is not
// known.
func (d *Driver) KernelDLM() KernelDLM { return KernelDLM(d.kernelDLM.Load()) }

// SilentPeer is another member of a lockspace of the kernel that has answered this node while both were members, and
// does not any more.
type SilentPeer struct {
	// Number is that of its node.
	Number      int
	Incarnation uint64
	// Silent is for how long it has not answered on any address that the kernel uses, 0 while it answers on one.
	Silent time.Duration
	// Addresses are those on which it does not answer.
	Addresses []string
	// Awaited: the kernel has sent it something that it has not acknowledged, or stays stopped until it answers.
	Awaited bool
	// SlotUnknown: the kernel is assigning journals and could not report a failure of the member, so this node would have to be
	// fenced with it. The member need not be silent.
	SlotUnknown bool
}

// ShowSilentPeers says which nodes do not answer this node daemon, up to 64. With the next heartbeat the servers
// learn it. If the kernels of two nodes wait for each other for a full expiry time, they may fence one.
func (d *Driver) ShowSilentPeers(peers []SilentPeer) {
	var out []*gulmv1.SilentPeer
	for _, p := range peers {
		out = append(out, &gulmv1.SilentPeer{
			Number: uint32(p.Number), Incarnation: p.Incarnation, SilentMs: p.Silent.Milliseconds(), Addresses: p.Addresses, Awaited: p.Awaited,
			SlotUnknown: p.SlotUnknown,
		})
	}
	d.machine.reports.ShowSilentPeers(out)
}

// ShowKernelUses says for what this machine uses lockspaces of its kernel, by lockspace, up to 64. The servers show it
// from the next heartbeat on. The caller does not change the map any more. oldGFS2 says that one of them is a GFS2
// whose rename can crash the kernel.
func (d *Driver) ShowKernelUses(uses map[string]string, oldGFS2 bool) {
	d.machine.reports.ShowKernelUses(uses, oldGFS2)
}

// ShowKernelStorage says which journals and legs the kernel has, by lockspace, up to 64. The servers compare them with those of the
// other members from the next heartbeat on. The caller does not change the map any more.
func (d *Driver) ShowKernelStorage(storage map[string]*gulmv1.KernelStorage) {
	d.machine.reports.ShowKernelStorage(storage)
}

// SendKernelLocks sends a part of the answer to a question of the servers for locks of the kernel. If the stream to
// the master ends before it is sent, it is dropped.
func (d *Driver) SendKernelLocks(part *gulmv1.KernelLocks) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.kernelLocks = append(d.kernelLocks, part)
	d.pipe.WakeWriter()
}

// nextKernelLocks takes the next part of an answer, nil if there is none. The caller holds mu.
func (d *Driver) nextKernelLocks() *gulmv1.KernelLocks {
	if len(d.kernelLocks) == 0 {
		return nil
	}
	part := d.kernelLocks[0]
	d.kernelLocks = d.kernelLocks[1:]
	return part
}
