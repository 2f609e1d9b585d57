package kernel

import (
	"context"
	"io/fs"
	"sync"
	"sync/atomic"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/dlm"
	"lock_gulmd/client/kernel/internal/fcntl"
	"lock_gulmd/proto/names"
)

// fcntlLocks answers the kernel's requests for fcntl locks of cluster file systems. It begins before the login: without
// quorum there may be none for a while, and programs would wait without limit.
type fcntlLocks struct {
	dlm     *dlm.Controller
	system  System
	node    atomic.Pointer[client.Node]
	stop    context.CancelFunc
	running sync.WaitGroup
}

func startFcntl(cfg Config, dlm *dlm.Controller) *fcntlLocks {
	l := &fcntlLocks{dlm: dlm, system: cfg.System}
	server := fcntl.New(fcntl.Config{Dir: cfg.RunDir, Open: l.open, Spaces: l, Timeout: cfg.FcntlTimeout, Waits: dlm.Waits, Log: cfg.Log})
	var ctx context.Context
	ctx, l.stop = context.WithCancel(context.Background())
	l.running.Go(func() {
		if err := server.Run(ctx); err != nil {
			cfg.Log.Error("fcntl locks of cluster file systems are not answered", "err", err)
		}
	})
	return l
}

// open opens the device once the kernel has a lockspace that this daemon controls: before, another program may read it.
func (l *fcntlLocks) open() (fcntl.Device, error) {
	if len(l.dlm.Lockspaces()) == 0 {
		return nil, fs.ErrNotExist
	}
	return l.system.OpenFcntl()
}

// ByID implements fcntl.Spaces.
func (l *fcntlLocks) ByID(id uint32) (*client.Lockspace, bool) {
	node := l.node.Load()
	if node == nil {
		return nil, false
	}
	for _, name := range l.dlm.Lockspaces() {
		if dlm.ID(name) == id {
			return node.Lockspace(names.KernelLockspace(name))
		}
	}
	return nil, false
}

// Mount implements fcntl.Spaces.
func (l *fcntlLocks) Mount(id uint32) (uint64, bool) { return l.dlm.MountOf(id) }

// Node implements fcntl.Spaces.
func (l *fcntlLocks) Node() int32 { return int32(l.dlm.Number()) }
