package machine

import (
	"fmt"
	"sync/atomic"
	"time"

	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Kernel answers the servers' questions about the kernel of this machine, and reports on its behalf.
type Kernel struct {
	login     *Login
	kernelDLM atomic.Int32
	// answers are not sent yet. The session's mutex protects them.
	answers []*gulmv1.KernelLocks
}

// Kernel returns the part of the login that is for the kernel's driver.
func (l *Login) Kernel() *Kernel { return &l.kernel }

// KernelDLM says how the DLM of a node's kernel shares its locks.
type KernelDLM int32

const (
	// DLMOverTCP: with those of the other nodes, over one network.
	DLMOverTCP = KernelDLM(gulmv1.KernelDLM_KERNEL_DLM_TCP)
	// DLMOverSCTP: with those of the other nodes, over several networks.
	DLMOverSCTP = KernelDLM(gulmv1.KernelDLM_KERNEL_DLM_SCTP)
	// DLMOfServers: with the lock servers.
	DLMOfServers = KernelDLM(gulmv1.KernelDLM_KERNEL_DLM_SERVERS)
)

// String returns the protocol, or "lock servers".
func (d KernelDLM) String() string {
	switch d {
	case DLMOverTCP:
		return "TCP"
	case DLMOverSCTP:
		return "SCTP"
	case DLMOfServers:
		return "lock servers"
	}
	return fmt.Sprintf("KernelDLM(%d)", int32(d))
}

// handle takes what a message says for the kernel.
func (k *Kernel) handle(message *gulmv1.SessionReply) {
	if len(message.GetServers()) > 0 {
		k.kernelDLM.Store(int32(message.GetKernelDlm()))
	}
	if q := message.GetKernelLocks(); q != nil && k.login.cfg.OnKernelLocks != nil {
		k.login.cfg.OnKernelLocks(q)
	}
}

// KernelDLM returns how the kernels of the cluster share the locks of their file systems, 0 while that is not
// known.
func (k *Kernel) KernelDLM() KernelDLM { return KernelDLM(k.kernelDLM.Load()) }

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
func (k *Kernel) ShowSilentPeers(peers []SilentPeer) {
	var out []*gulmv1.SilentPeer
	for _, p := range peers {
		out = append(out, &gulmv1.SilentPeer{
			Number: uint32(p.Number), Incarnation: p.Incarnation, SilentMs: p.Silent.Milliseconds(), Addresses: p.Addresses, Awaited: p.Awaited,
			SlotUnknown: p.SlotUnknown,
		})
	}
	k.login.reports.ShowSilentPeers(out)
}

// ShowKernelUses says for what this machine uses lockspaces of its kernel, by lockspace, up to 64. The servers show it
// from the next heartbeat on. The caller does not change the map any more. oldGFS2 says that one of them is a GFS2
// whose rename can crash the kernel.
func (k *Kernel) ShowKernelUses(uses map[string]string, oldGFS2 bool) {
	k.login.reports.ShowKernelUses(uses, oldGFS2)
}

// ShowKernelStorage says which journals and legs the kernel has, by lockspace, up to 64. The servers compare them with those of the
// other members from the next heartbeat on. The caller does not change the map any more.
func (k *Kernel) ShowKernelStorage(storage map[string]*gulmv1.KernelStorage) {
	k.login.reports.ShowKernelStorage(storage)
}

// SendKernelLocks sends a part of the answer to a question of the servers for locks of the kernel. If the stream to
// the master ends before it is sent, it is dropped.
func (k *Kernel) SendKernelLocks(part *gulmv1.KernelLocks) {
	k.login.core.Mu.Lock()
	defer k.login.core.Mu.Unlock()
	k.answers = append(k.answers, part)
	k.login.core.Pipe.WakeWriter()
}

// nextAnswer takes the next part of an answer, nil if there is none. The mutex is held.
func (k *Kernel) nextAnswer() *gulmv1.KernelLocks {
	if len(k.answers) == 0 {
		return nil
	}
	part := k.answers[0]
	k.answers = k.answers[1:]
	return part
}

// FirstOwnNumber is the least of the numbers that the node daemon gives the locks of its kernel, so that its next process finds them.
const FirstOwnNumber = stream.FirstOwnNumber
