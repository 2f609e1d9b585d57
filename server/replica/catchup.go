package replica

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

var (
	errTransferStalled = errors.New("the leader has stopped sending the snapshot")
	errOldSnapshot     = errors.New("this server has a newer snapshot")
)

// catchUp passes a leader's entries and snapshots to raft, and handles what raft gets wrong once a follower's log
// begins at a snapshot. DESIGN.md lists the cases.
type catchUp struct {
	r *Replica
	// raft lets raft answer a request.
	raft func(raft.RPC) raft.RPCResponse

	// turn is held from the look at the disk until raft has answered, so that no other request changes the log
	// in between. It guards base and matched.
	turn chan struct{}
	// base is the snapshot that this process started from or installed last. The log continues it, but may not
	// contain its last entry.
	base position
	// matched is the term of the newest leader whose log has agreed with this one since the start.
	matched uint64

	// incoming is the snapshot that raft is installing, nil if there is none.
	incoming atomic.Pointer[incoming]
}

// incoming is a snapshot on its way from the leader of a term.
type incoming struct {
	term uint64
	// progress is when the last bytes were taken from the connection. It is never nil.
	progress atomic.Pointer[time.Time]
}

func newCatchUp(r *Replica, ask func(raft.RPC) raft.RPCResponse) (*catchUp, error) {
	_, base, err := r.disk.newestSnapshot()
	return &catchUp{r: r, raft: ask, turn: make(chan struct{}, 1), base: base}, err
}

// ask answers a request with the help of raft.
func (c *catchUp) ask(rpc raft.RPC) raft.RPCResponse {
	switch cmd := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if cmd.PrevLogEntry == 0 && len(cmd.Entries) == 0 {
			return c.heartbeat(rpc, cmd)
		}
		return c.inTurn(func() raft.RPCResponse { return c.appendEntries(rpc, cmd) })

	case *raft.InstallSnapshotRequest:
		in := &incoming{term: cmd.Term}
		reader, drain := in.receive(rpc.Reader, c.r.cfg.Expiry()/3)
		defer drain()
		rpc.Reader = reader
		return c.inTurn(func() raft.RPCResponse { return c.installSnapshot(rpc, cmd, in) })
	}
	return c.raft(rpc)
}

func (c *catchUp) inTurn(answer func() raft.RPCResponse) raft.RPCResponse {
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	if c.r.hasFailed() {
		return raft.RPCResponse{Error: ErrStopped}
	}
	return answer()
}

// heartbeat answers in raft's place while raft installs this leader's snapshot, or the master would fence a standby
// for the length of the transfer. The answer is true: raft stores a newer term before it votes in it. A server whose
// disk hangs falls silent.
func (c *catchUp) heartbeat(rpc raft.RPC, cmd *raft.AppendEntriesRequest) raft.RPCResponse {
	in := c.incoming.Load()
	if in == nil || in.term != cmd.Term || c.r.standing.term() != cmd.Term || time.Since(*in.progress.Load()) > c.r.cfg.StoreStallLimit {
		return c.raft(rpc)
	}
	return raft.RPCResponse{Response: &raft.AppendEntriesResponse{Term: cmd.Term, Success: true}}
}

func (c *catchUp) appendEntries(rpc raft.RPC, cmd *raft.AppendEntriesRequest) raft.RPCResponse {
	fromStart := cmd.PrevLogEntry == 0
	if (position{cmd.PrevLogTerm, cmd.PrevLogEntry}) == c.base {
		// raft looks for the previous entry in the log only. It has matched here.
		cmd.PrevLogTerm, cmd.PrevLogEntry = 0, 0
	}
	a := c.raft(rpc)
	reply, ok := a.Response.(*raft.AppendEntriesResponse)
	switch {
	case !ok || reply.Term != cmd.Term:
	case reply.Success:
		c.matched = cmd.Term
	case fromStart && c.matched != cmd.Term:
		// The leader has gone back through its whole log without a match, and has no snapshot to send.
		if name, _, err := c.r.disk.newestSnapshot(); err == nil && name != "" && !c.r.disk.hasEntry(position{1, 1}) {
			c.r.stopAndKeep(c.r.disk.onlyLostSnapshot(name))
		}
	}
	return a
}

// installSnapshot lets raft replace the log by a snapshot only if that takes nothing away that the leader has too.
func (c *catchUp) installSnapshot(rpc raft.RPC, cmd *raft.InstallSnapshotRequest, in *incoming) raft.RPCResponse {
	offered := position{cmd.LastLogTerm, cmd.LastLogIndex}
	name, newest, err := c.r.disk.newestSnapshot()
	switch {
	case err != nil:
		return raft.RPCResponse{Error: err}
	case cmd.Term < c.r.standing.term(), offered == newest, c.r.disk.hasEntry(offered):
		return c.skipSnapshot(cmd)
	case offered.before(newest):
		if c.matched != cmd.Term { // else the request has waited in a socket, and the leader has gone on
			c.r.stopAndKeep(c.r.disk.onlyLostSnapshot(name))
		}
		return raft.RPCResponse{Error: errOldSnapshot}
	}

	oldEnd := c.r.raft.LastIndex()
	c.incoming.Store(in)
	a := c.raft(rpc)
	c.incoming.Store(nil)
	if reply, ok := a.Response.(*raft.InstallSnapshotResponse); !ok || !reply.Success {
		c.checkNotInstalled(offered, a.Error)
		return a
	}

	c.base, c.matched = offered, cmd.Term
	c.r.fsm.applied.Store(offered.Index)
	c.r.standing.noteInstalled(offered)
	c.r.standing.noteServers(position{cmd.LastLogTerm, cmd.ConfigurationIndex})
	c.r.log.Info("server has caught up from a snapshot", slog.String("server", c.r.cfg.Server), slog.Uint64("index", offered.Index))
	if oldEnd >= offered.Index {
		// raft keeps the end of the removed log and its commit index in memory, and would reject all that follows.
		c.r.Fail(fmt.Errorf("the master's snapshot of entry %d has replaced a different log, which ended at entry %d: start it again, "+
			"this server then goes on from the snapshot", offered.Index, oldEnd))
	}
	return a
}

// checkNotInstalled ends the server if a snapshot that raft failed to install is on the disk nevertheless. The next
// start would begin with it, so the machine and the log must not go on without it.
func (c *catchUp) checkNotInstalled(offered position, cause error) {
	if cause == nil || errors.Is(cause, raft.ErrRaftShutdown) || errors.Is(cause, raft.ErrTransportShutdown) {
		return
	}
	if name, newest, err := c.r.disk.newestSnapshot(); err == nil && newest == offered {
		c.r.stopAndKeep(fmt.Errorf("snapshot %s is stored but cannot be installed: %w", name, cause))
	}
}

// skipSnapshot answers a snapshot that is not needed. raft sees a heartbeat, and so checks the term.
func (c *catchUp) skipSnapshot(cmd *raft.InstallSnapshotRequest) raft.RPCResponse {
	a := c.raft(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: cmd.RPCHeader, Term: cmd.Term}})
	if reply, ok := a.Response.(*raft.AppendEntriesResponse); ok {
		a.Response = &raft.InstallSnapshotResponse{RPCHeader: reply.RPCHeader, Term: reply.Term, Success: reply.Success}
	}
	return a
}

// receive returns a reader of the snapshot that fails when the connection delivers nothing for limit: raft reads on
// the goroutine that votes, so a leader that hangs could not be replaced. drain discards the rest, and must return
// before the connection is used again.
func (in *incoming) receive(conn io.Reader, limit time.Duration) (snapshot io.Reader, drain func()) {
	pr, pw := io.Pipe()
	done := make(chan struct{})
	in.progress.Store(new(time.Now()))
	go func() {
		defer close(done)
		buf := make([]byte, 32<<10)
		for {
			stall := time.AfterFunc(limit, func() { pw.CloseWithError(errTransferStalled) })
			n, err := conn.Read(buf)
			stall.Stop()
			in.progress.Store(new(time.Now()))
			_, _ = pw.Write(buf[:n]) // fails once the rest is to be discarded
			if err != nil {
				pw.CloseWithError(err)
				return
			}
		}
	}()
	return pr, func() {
		_ = pr.Close()
		<-done
	}
}

// hasEntry reports whether the log contains an entry. One that cannot be read counts as missing.
func (d *disk) hasEntry(at position) bool {
	term, err := d.termAt(at.Index)
	return err == nil && term == at.Term
}
