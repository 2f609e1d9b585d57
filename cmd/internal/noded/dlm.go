package noded

import (
	"log/slog"
	"path/filepath"
	"time"

	"lock_gulmd/client"
	kerneldlm "lock_gulmd/client/kernel"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/noded/storageprobe"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// dlmControl is what the daemon needs of a kerneldlm.DLM.
type dlmControl interface {
	Start(node *client.Node)
	Lockspaces() []string
	Holds() bool
	ListLocks(q *gulmv1.KernelLocksQuery)
	Shed(above uint64)
	Err() error
	FailsAfter() (session uint64, silence time.Duration)
	Leave()
	Close()
}

// openDLM returns nil if the daemon is to leave the DLM alone.
func openDLM(s *Settings, showWaits func([]nodelogin.NodeWait), log *slog.Logger) (dlmControl, error) {
	if !s.KernelDLM || s.Development {
		return nil, nil
	}
	return openSystemDLM(s, nil, showWaits, log)
}

// openSystemDLM takes nil for the kernel of this machine.
func openSystemDLM(s *Settings, system kerneldlm.System, showWaits func([]nodelogin.NodeWait), log *slog.Logger) (dlmControl, error) {
	cfg := kerneldlm.Config{
		Cluster: s.Cluster, Node: s.Name, RunDir: s.RunDir, FcntlTimeout: s.FcntlTimeout, PanicOnOops: s.PanicOnOops, System: system, Log: log,
	}
	if system == nil {
		cfg.NodeSocket = filepath.Join(s.RunDir, nodeSocket)
	}
	dlm, err := kerneldlm.Open(cfg)
	if err != nil {
		return nil, err
	}
	dlm.ShowWaitsWith(showWaits)
	return dlm, nil
}

// startDLM returns when file systems can be mounted, or the daemon ends.
func (d *nodeDaemon) startDLM() {
	if d.dlm != nil {
		d.dlm.Start(d.forwarder.node)
		d.dlmStarted.Store(true)
	}
}

// watchStorage reports shared storage that does not answer, until the daemon ends.
func (d *nodeDaemon) watchStorage() {
	if d.dlm == nil {
		return
	}
	dir := d.settings.RunDir
	d.kernel.watchStorage(d.programs.Context(), storageprobe.Config{
		RunDir: dir, Devices: func() []kerneldlm.Device { return kerneldlm.Devices(dir) }, Show: d.showStorage, Log: d.log,
		Calm: d.answersKernel,
	})
}

// answersKernel reports whether the kernel's requests are being answered.
func (d *nodeDaemon) answersKernel() bool {
	return d.dlmStarted.Load() && d.forwarder.node.State() == client.StateSafe
}

// leaveDLM leaves the kernel's lockspaces to the next process.
func (d *nodeDaemon) leaveDLM() {
	if d.dlm != nil {
		d.dlm.Leave()
	}
}

// closeDLM returns when all work for the kernel has ended. The daemon's session is closed before.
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

// shedKernelLocks passes on the lock servers' request to release cached locks.
func (d *nodeDaemon) shedKernelLocks(above uint64) {
	if d.dlm != nil {
		d.dlm.Shed(above)
	}
}

// kernelFailsAfter is dlmControl.FailsAfter, and 0 without a DLM.
func (d *nodeDaemon) kernelFailsAfter() (session uint64, silence time.Duration) {
	if d.dlm == nil {
		return 0, 0
	}
	return d.dlm.FailsAfter()
}

// failure returns the error that stops the node's heartbeats, nil while they go on.
func (d *nodeDaemon) failure() error {
	if err := d.programs.Failure(); err != nil || d.dlm == nil {
		return err
	}
	return d.dlm.Err()
}
