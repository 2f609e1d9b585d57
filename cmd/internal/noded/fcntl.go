package noded

import (
	"context"
	"io/fs"
	"sync"
	"sync/atomic"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/kerneldlm"
	"lock_gulmd/cmd/internal/plock"
	"lock_gulmd/proto/kernelname"
)

// fcntlLocks answers the kernel's requests for fcntl locks of cluster file systems. It begins before the login: without
// quorum there may be none for a while, and programs would wait without limit.
type fcntlLocks struct {
	dlm     *kerneldlm.Controller
	node    atomic.Pointer[client.Node]
	stop    context.CancelFunc
	running sync.WaitGroup
}

// startFcntl returns nil if the daemon leaves the kernel's DLM alone.
func (d *nodeDaemon) startFcntl() *fcntlLocks {
	if d.dlm == nil {
		return nil
	}
	l := &fcntlLocks{dlm: d.dlm}
	server := plock.New(plock.Config{Dir: d.settings.RunDir, Open: l.open, Spaces: l, Timeout: d.settings.FcntlTimeout, Waits: d.dlm.Waits, Log: d.log})
	var ctx context.Context
	ctx, l.stop = context.WithCancel(context.Background())
	l.running.Go(func() {
		if err := server.Run(ctx); err != nil {
			d.log.Error("fcntl locks of cluster file systems are not answered", "err", err)
		}
	})
	return l
}

// open opens the device once the kernel has a lockspace that this daemon controls: before, another program may read it.
func (l *fcntlLocks) open() (plock.Device, error) {
	if len(l.dlm.Lockspaces()) == 0 {
		return nil, fs.ErrNotExist
	}
	return plock.OpenDevice()
}

// ByID implements plock.Spaces.
func (l *fcntlLocks) ByID(id uint32) (*client.Lockspace, bool) {
	node := l.node.Load()
	if node == nil {
		return nil, false
	}
	for _, name := range l.dlm.Lockspaces() {
		if kerneldlm.ID(name) == id {
			return node.Lockspace(kernelname.Lockspace(name))
		}
	}
	return nil, false
}

// Node implements plock.Spaces.
func (l *fcntlLocks) Node() int32 { return int32(l.dlm.Number()) }

// leave leaves the requests that are not answered to the next process.
func (l *fcntlLocks) leave() {
	if l != nil {
		l.stop()
	}
}

// wait returns when all has ended. The session of the daemon is closed before.
func (l *fcntlLocks) wait() {
	if l != nil {
		l.stop()
		l.running.Wait()
	}
}
