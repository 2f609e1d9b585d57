package noded

import (
	"context"
	"sync"
	"time"

	"lock_gulmd/cmd/internal/noded/lines"

	"google.golang.org/grpc"
)

// listenPause is the time between two attempts to create a socket.
const listenPause = time.Second

// listeners serves the sockets of a daemon.
type listeners struct {
	d       *nodeDaemon
	running *sync.WaitGroup
	// failed has room for one error of each socket.
	failed chan error
	lines  *lines.Server
	// ctx ends the connections.
	ctx    context.Context
	cancel context.CancelFunc

	mu      sync.Mutex
	servers []*grpc.Server
	stopped bool
}

// listen creates the sockets. One that fails ends a first start. A daemon that has taken over keeps its sessions alive and tries
// again: processes that exit at once would keep the node logged in, but would end no session and show no fault.
func (d *nodeDaemon) listen(running *sync.WaitGroup) *listeners {
	sockets := d.settings.sockets()
	all := &listeners{d: d, running: running, failed: make(chan error, len(sockets)), lines: lines.New(d.forwarder.node, d.forwarder, d.programs)}
	all.ctx, all.cancel = context.WithCancel(context.Background())
	running.Go(all.lines.WithdrawUnresumed)
	for _, s := range sockets {
		err := all.add(s)
		if err != nil && !d.settings.inherits {
			all.failed <- err
			break
		}
		if err != nil {
			d.log.Error("socket cannot be created, will retry", "file", s.name, "err", err)
			running.Go(func() { all.retry(s, err) })
		}
	}
	return all
}

func (all *listeners) retry(s *socket, err error) {
	for ; err != nil; err = all.add(s) {
		all.d.showFaults(s.name, err.Error())
		if !all.d.programs.Pause(listenPause) {
			return
		}
	}
	all.d.showFaults(s.name)
}

func (all *listeners) add(s *socket) error {
	l, creds, err := all.d.kernel.listen(all.d, s)
	if err != nil {
		return err
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.stopped {
		return l.Close()
	}
	if s.unresolved != nil {
		all.running.Go(func() { all.d.awaitAccounts(s) })
	}
	server := s.server(all.d, sharedSocket{creds, all})
	all.servers = append(all.servers, server)
	all.running.Go(func() {
		if err := server.Serve(l); err != nil {
			all.failed <- err
		}
	})
	return nil
}

// stop closes the sockets. No program can log in after it.
func (all *listeners) stop() {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.stopped = true
	all.lines.Stop() // first, or the end of a connection would withdraw its request
	all.cancel()
	for _, server := range all.servers {
		server.Stop()
	}
}
