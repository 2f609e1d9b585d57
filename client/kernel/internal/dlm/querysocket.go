package dlm

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/proto/timing"
)

const (
	// QueryAddress is where dlm_tool sends its queries. Nothing listens where it sends its commands: it would take most for done.
	QueryAddress = "@dlmc_query_sock"
	// queryTimeout ends a connection.
	queryTimeout = 5 * time.Second
	// maxQueries is how many connections each class of callers may have, so that none can keep a higher one out.
	maxQueries = 32
)

// The classes of callers.
const (
	callerDenied = iota
	callerPermitted
	callerRoot
)

// queries answers dlm_tool.
type queries struct {
	*Controller
	nodeSocket string
	connected  func() bool
	// nodes is nil if the lock servers have not answered the last question of watchNodes.
	nodes atomic.Pointer[[]client.NodeInfo]
	open  [callerRoot + 1]atomic.Int32
}

// ServeQueries answers dlm_tool ls and dlm_tool status at an address, from when the DLM is controlled until Close, for the users who may
// connect to nodeSocket. connected reports whether a master answers, and must not block. Call it after Start.
func (c *Controller) ServeQueries(address, nodeSocket string, connected func() bool) {
	q := &queries{Controller: c, nodeSocket: nodeSocket, connected: connected}
	q.nodes.Store(new([]client.NodeInfo))
	c.tasks.Go(q.watchNodes)
	c.tasks.Go(func() {
		for logged := false; c.ctx.Err() == nil; timing.Sleep(c.ctx, retryPause) {
			if !c.ready.Load() { // dlm_controld may need the address
				continue
			}
			l, err := net.ListenUnix("unix", &net.UnixAddr{Name: address})
			if err == nil {
				q.accept(l)
			} else if !logged { // any user can take the address
				logged = true
				c.Log.Warn("dlm_tool is not answered by this daemon, will retry", "err", err)
			}
		}
	})
}

func (q *queries) accept(l *net.UnixListener) {
	defer l.Close()
	context.AfterFunc(q.ctx, func() { _ = l.Close() })
	for q.ctx.Err() == nil {
		conn, err := l.AcceptUnix()
		if err != nil { // for lack of descriptors; closing the listener would give its address away
			timing.Sleep(q.ctx, enterPause)
			continue
		}
		class := classify(conn, q.nodeSocket)
		if q.open[class].Load() >= maxQueries {
			_ = conn.Close()
			continue
		}
		q.open[class].Add(1)
		q.tasks.Go(func() {
			defer q.open[class].Add(-1)
			q.serve(conn, class)
		})
	}
}

func (q *queries) serve(conn net.Conn, class int) {
	defer conn.Close()
	defer context.AfterFunc(q.ctx, func() { _ = conn.Close() })()
	_ = conn.SetDeadline(time.Now().Add(queryTimeout)) // it fails only after Close
	var req queryHeader
	if binary.Read(conn, binary.NativeEndian, &req) != nil || req.Magic != queryMagic || req.Version>>16 != queryVersion>>16 {
		return
	}
	reply := req.reject(unix.EACCES)
	if class != callerDenied {
		reply = q.state().answer(req, q.Kernel.Monotonic())
	}
	_, _ = conn.Write(reply) // only the caller misses it
}

// classify applies the permissions of a socket file to the caller, since an abstract socket has none. Any error denies.
func classify(conn *net.UnixConn, nodeSocket string) (class int) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return callerDenied
	}
	_ = raw.Control(func(fd uintptr) {
		var file unix.Stat_t
		switch peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); {
		case err != nil:
		case peer.Uid == 0:
			class = callerRoot
		case unix.Stat(nodeSocket, &file) == nil && mayWrite(&file, peer.Uid, append(peerGroups(fd), peer.Gid)):
			class = callerPermitted
		}
	})
	return class
}

func mayWrite(file *unix.Stat_t, uid uint32, groups []uint32) bool {
	switch {
	case uid == file.Uid:
		return file.Mode&unix.S_IWUSR != 0
	case slices.Contains(groups, file.Gid):
		return file.Mode&unix.S_IWGRP != 0
	}
	return file.Mode&unix.S_IWOTH != 0
}

// peerGroups returns the supplementary groups with which the peer has connected, none after an error.
func peerGroups(fd uintptr) []uint32 {
	for size := uint32(256); ; { // in bytes; with ERANGE the kernel says how many it needs
		groups := make([]uint32, size/4)
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_PEERGROUPS,
			uintptr(unsafe.Pointer(&groups[0])), uintptr(unsafe.Pointer(&size)), 0)
		if errno != unix.ERANGE {
			return groups[:valueIf(errno == 0, size/4)]
		}
	}
}
