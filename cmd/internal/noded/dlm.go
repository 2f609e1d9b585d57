package noded

import (
	"log/slog"
	"net"
	"strconv"

	"lock_gulmd/cmd/internal/dlmmaster"
	"lock_gulmd/cmd/internal/kerneldlm"
	"lock_gulmd/cmd/internal/nodewait"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// openDLM reads what the process before has noted of the kernel's lockspaces, so that the node does not log out
// while there are any. It returns nil if the daemon is to leave the DLM alone.
func openDLM(s *Settings, log *slog.Logger) (*kerneldlm.Controller, error) {
	if !s.KernelDLM || s.Development {
		return nil, nil
	}
	return kerneldlm.New(kerneldlm.Config{
		Cluster: s.Cluster, Node: s.Name, RunDir: s.RunDir, Kernel: kerneldlm.Linux{}, Master: dlmmaster.New(dlmmaster.Config{Dir: s.RunDir, Listen: listenDLM, Log: log}), Log: log,
		Waits: &nodewait.List{},
	})
}

// startDLM returns when file systems can be mounted, or the daemon ends.
func (d *nodeDaemon) startDLM() {
	if d.dlm != nil {
		d.fcntl.node.Store(d.forwarder.node)
		d.dlm.Waits.ShowWith(d.forwarder.node.ShowWaits)
		d.dlm.Start(kerneldlm.Session{Node: d.forwarder.node})
	}
}

// closeDLM leaves the kernel's lockspaces to the next process.
func (d *nodeDaemon) closeDLM() {
	if d.dlm != nil {
		d.dlm.Close()
	}
}

// kernelLockspaces returns the lockspaces that the kernel uses.
func (d *nodeDaemon) kernelLockspaces() []string {
	if d.dlm == nil {
		return nil
	}
	return d.dlm.Lockspaces()
}

// listKernelLocks answers a question of the lock servers.
func (d *nodeDaemon) listKernelLocks(q *gulmv1.KernelLocksQuery) {
	if d.dlm != nil {
		d.dlm.ListLocks(q)
	}
}

// failure returns the error that stops the node's heartbeats, nil while they go on.
func (d *nodeDaemon) failure() error {
	if err := d.programs.failure(); err != nil || d.dlm == nil {
		return err
	}
	return d.dlm.Err()
}

// listenDLM opens the port of the kernel's DLM at the address of a member that this daemon plays.
func listenDLM(number int) (net.Listener, error) {
	return net.Listen("tcp4", net.JoinHostPort(dlmmaster.Address(number).String(), strconv.Itoa(kerneldlm.Port)))
}
