package replica

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/storage"
	"lock_gulmd/server/internal/replica/succession"
)

var (
	errTransferStalled = errors.New("the leader has stopped sending the snapshot")
	errCompacted       = errors.New("this server has compacted these entries")
)

// catchUp passes a leader's entries and snapshots to raft, and handles what raft gets wrong once a follower's log
// begins at a snapshot. By itself, raft would:
//
//   - reject repeated entries right behind the snapshot, and get snapshots without end (skipCompacted);
//   - remove newer, acknowledged entries for a snapshot that arrives late, as after a pause;
//   - wait without a deadline, unable to vote, for a leader that hangs during the transfer (receive);
//   - answer no heartbeat during a slow transfer (heartbeat).
//
// If the leader's log parts from this one within the snapshot, the server stops and keeps its files.
type catchUp struct {
	r *Replica
	// raft lets raft answer a request.
	raft func(raft.RPC) raft.RPCResponse

	// turn is held from the look at the disk until raft has answered, so that no other request changes the log
	// in between. It guards matched.
	turn chan struct{}
	// matched is the term of the newest leader whose log has agreed with this one since the start.
	matched uint64

	// incoming is the snapshot that raft is installing, nil if there is none.
	incoming atomic.Pointer[incoming]
	// heard is the heartbeat that was last answered in raft's place, nil before the first.
	heard atomic.Pointer[succession.Sighting]
}

// incoming is a snapshot on its way from the leader of a term.
type incoming struct {
	term uint64
	// progress is when the last bytes were taken from the connection. It is never nil.
	progress atomic.Pointer[time.Time]
}

func newCatchUp(r *Replica, ask func(raft.RPC) raft.RPCResponse) *catchUp {
	return &catchUp{r: r, raft: ask, turn: make(chan struct{}, 1)}
}

// lastContact returns when this follower last heard its leader, the zero time if it never has.
func (r *Replica) lastContact() time.Time {
	at := r.raft.LastContact()
	if heard := r.catchUp.heard.Load(); heard != nil && heard.Heard.After(at) {
		return heard.Heard
	}
	return at
}

// ask answers a request with the help of raft.
func (c *catchUp) ask(rpc raft.RPC) raft.RPCResponse {
	switch cmd := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if cmd.PrevLogEntry == 0 && len(cmd.Entries) == 0 {
			return c.heartbeat(rpc, cmd)
		}
		return c.inTurn(rpc, func() raft.RPCResponse { return c.appendEntries(rpc, cmd) })

	case *raft.InstallSnapshotRequest:
		in := &incoming{term: cmd.Term}
		reader, drain := in.receive(rpc.Reader, c.r.cfg.Expiry()/3)
		defer drain()
		rpc.Reader = reader
		return c.inTurn(rpc, func() raft.RPCResponse { return c.installSnapshot(rpc, cmd, in) })
	}
	return c.askUnlessFull(rpc)
}

func (c *catchUp) inTurn(rpc raft.RPC, answer func() raft.RPCResponse) raft.RPCResponse {
	full, changed := c.r.guard.Room.Watch()
	if full {
		return c.answerFull(rpc)
	}
	select {
	case c.turn <- struct{}{}:
	case <-changed:
		return c.answerFull(rpc)
	case <-c.r.transport.Done():
		return raft.RPCResponse{Error: raft.ErrTransportShutdown}
	}
	defer func() { <-c.turn }()
	if c.r.hasFailed() {
		return raft.RPCResponse{Error: ErrStopped}
	}
	if c.r.standing.Newcomer.Load() { // before raft gets a list of servers
		c.r.succession.Failover.UpdateTimeouts()
	}
	return answer()
}

// close returns when no request uses the disk or the mark any more. The transport must be closed.
func (c *catchUp) close() { c.turn <- struct{}{} }

// heartbeat answers in raft's place while raft installs this leader's snapshot, or the master would fence a standby
// for the length of the transfer. The answer is true: raft stores a newer term before it votes in it. A server whose
// disk hangs falls silent.
func (c *catchUp) heartbeat(rpc raft.RPC, cmd *raft.AppendEntriesRequest) raft.RPCResponse {
	in := c.incoming.Load()
	if in == nil || in.term != cmd.Term || c.r.standing.Term() != cmd.Term || time.Since(*in.progress.Load()) > HungAfter {
		return c.askUnlessWriting(rpc, cmd)
	}
	return c.answerHeartbeat(cmd)
}

// answerHeartbeat accepts a heartbeat that raft does not see.
func (c *catchUp) answerHeartbeat(cmd *raft.AppendEntriesRequest) raft.RPCResponse {
	c.heard.Store(&succession.Sighting{Leader: string(cmd.ID), Term: cmd.Term, Heard: time.Now()})
	return raft.RPCResponse{Response: &raft.AppendEntriesResponse{Term: cmd.Term, Success: true}}
}

// stop ends the server, whose disk cannot be read or cannot follow the leader.
func (c *catchUp) stop(cause error) raft.RPCResponse {
	c.r.stopAndKeep(cause)
	return raft.RPCResponse{Error: cause}
}

func (c *catchUp) appendEntries(rpc raft.RPC, cmd *raft.AppendEntriesRequest) raft.RPCResponse {
	isComplete := endsWithAllCommitted(cmd) // before skipCompacted changes it
	first, err := c.r.disk.Log.FirstIndex()
	if err == nil && (first == 0 || cmd.PrevLogEntry < first) && cmd.Term >= c.r.standing.Term() {
		err = c.skipCompacted(cmd)
	}
	switch {
	case errors.Is(err, errCompacted):
		return raft.RPCResponse{Error: err}
	case err != nil:
		return c.stop(err)
	}

	a := c.raft(rpc)
	if reply, ok := a.Response.(*raft.AppendEntriesResponse); !ok || !reply.Success {
		return a
	}
	c.matched = cmd.Term
	if isComplete && c.r.standing.Newcomer.Load() {
		if err := c.r.registry.NoteCaughtUp(); err != nil { // no commit may rely on a server that cannot stand
			return raft.RPCResponse{Error: err}
		}
		c.r.succession.Failover.UpdateTimeouts() // before a handover: a leader derives the rate of its heartbeats from them
	}
	return a
}

// endsWithAllCommitted reports whether a log that accepts a request has every entry that was committed when that was sent. A new leader
// knows no commit index, but its own entries follow all committed ones.
func endsWithAllCommitted(cmd *raft.AppendEntriesRequest) bool {
	end := storage.Position{Term: cmd.PrevLogTerm, Index: cmd.PrevLogEntry}
	if n := len(cmd.Entries); n > 0 {
		end = storage.Position{Term: cmd.Entries[n-1].Term, Index: cmd.Entries[n-1].Index}
	}
	return end.Term == cmd.Term && end.Index >= cmd.LeaderCommitIndex
}

// skipCompacted checks the part of a request that lies before the log, and takes it off if it matches. raft looks for
// the previous entry in the log only, and stores entries in an empty log without a look at the snapshot.
func (c *catchUp) skipCompacted(cmd *raft.AppendEntriesRequest) error {
	h, err := c.r.disk.ReadHistory()
	if err != nil || cmd.PrevLogEntry >= h.Begin {
		return err
	}
	prev := storage.Position{Term: cmd.PrevLogTerm, Index: cmd.PrevLogEntry}
	last, rest := prev, cmd.Entries
	for len(rest) > 0 && rest[0].Index < h.Begin {
		last, rest = storage.Position{Term: rest[0].Term, Index: rest[0].Index}, rest[1:]
	}

	hasPrev, err1 := h.Has(prev)
	hasLast, err2 := h.Has(last)
	switch {
	case err1 != nil || err2 != nil:
		return errors.Join(err1, err2)
	case hasLast:
		cmd.PrevLogTerm, cmd.PrevLogEntry, cmd.Entries = 0, 0, rest
		if len(rest) == 0 {
			// raft would commit up to the end of its log, of which this request proves nothing.
			cmd.LeaderCommitIndex = min(cmd.LeaderCommitIndex, last.Index)
		}
		return nil
	case !hasPrev:
		return nil // raft rejects it, and the leader goes further back
	case prev.Index == 0 && c.matched == cmd.Term:
		return errCompacted // the request has waited in a socket, and the leader has gone on
	}
	// The two logs part within the snapshot.
	return c.r.disk.OnlyLostSnapshot(h.Name)
}

// installSnapshot lets raft replace the log by a snapshot only if that takes nothing away that the leader has too.
func (c *catchUp) installSnapshot(rpc raft.RPC, cmd *raft.InstallSnapshotRequest, in *incoming) raft.RPCResponse {
	offered := storage.Position{Term: cmd.LastLogTerm, Index: cmd.LastLogIndex}
	h, err := c.r.disk.ReadHistory()
	if err != nil {
		return c.stop(err)
	}
	switch has, err := h.Has(offered); {
	case err != nil:
		return c.stop(err)
	case has || cmd.Term < c.r.standing.Term():
		return c.skipSnapshot(cmd)
	case offered.Before(h.Newest) && c.matched == cmd.Term:
		return raft.RPCResponse{Error: storage.ErrOldSnapshot} // the request has waited in a socket, too
	case offered.Before(h.Newest):
		return c.stop(c.r.disk.OnlyLostSnapshot(h.Name))
	}

	oldEnd := c.r.raft.LastIndex()
	c.incoming.Store(in)
	a := c.raft(rpc)
	c.incoming.Store(nil)
	if c.r.hasFailed() {
		return raft.RPCResponse{Error: ErrStopped} // raft reports success even if the old log could not be removed
	}
	if reply, ok := a.Response.(*raft.InstallSnapshotResponse); !ok || !reply.Success {
		c.checkNotInstalled(offered, a.Error)
		if storage.SaysFull(a.Error) {
			c.r.guard.SetFull("writing the master's snapshot", uint64(max(cmd.Size, 0)))
		}
		return a
	}

	c.matched = cmd.Term
	c.r.fsm.applied.Store(offered.Index)
	c.r.standing.NoteInstalled(offered)
	c.r.standing.NoteServers(storage.Position{Term: cmd.LastLogTerm, Index: cmd.ConfigurationIndex})
	c.r.log.Info("server has caught up from a snapshot", slog.String("server", c.r.cfg.Server), slog.Uint64("index", offered.Index))
	if oldEnd >= offered.Index {
		// raft keeps the end of the removed log and its commit index in memory, and would reject all that follows.
		c.r.Fail(fmt.Errorf("the master's snapshot of entry %d has replaced a different log, which ended at entry %d: start it again, "+
			"this server then continues from the snapshot", offered.Index, oldEnd))
	}
	return a
}

// checkNotInstalled ends the server if a snapshot that raft failed to install is on the disk nevertheless. The next
// start would begin with it, so the machine and the log must not go on without it.
func (c *catchUp) checkNotInstalled(offered storage.Position, cause error) {
	if cause == nil || errors.Is(cause, raft.ErrRaftShutdown) || errors.Is(cause, raft.ErrTransportShutdown) {
		return
	}
	if name, newest, err := c.r.disk.NewestSnapshot(); err == nil && newest == offered {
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

// askUnlessFull lets raft answer a request, unless the disk is full or becomes so meanwhile: raft's main goroutine waits
// for free space then, and the master would fence a server that stays silent. raft may still get the request later, as
// it would one that the network has delayed.
func (c *catchUp) askUnlessFull(rpc raft.RPC) raft.RPCResponse {
	full, changed := c.r.guard.Room.Watch()
	if !full {
		answer := make(chan raft.RPCResponse, 1)
		go func() { answer <- c.raft(rpc) }()
		select {
		case a := <-answer:
			return a
		case <-changed:
		}
	}
	return c.answerFull(rpc)
}

// answerFull answers in raft's place while the disk is full. Such an answer is a sign of life and reports the free space,
// but counts for no majority: see standing.answer.
func (c *catchUp) answerFull(rpc raft.RPC) raft.RPCResponse {
	term := c.r.standing.Term()
	switch cmd := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		return raft.RPCResponse{Response: &raft.RequestPreVoteResponse{Term: term}}
	case *raft.AppendEntriesRequest:
		if cmd.Term < term {
			return raft.RPCResponse{Response: &raft.AppendEntriesResponse{Term: term}}
		}
		if cmd.PrevLogEntry == 0 && len(cmd.Entries) == 0 {
			return c.answerHeartbeat(cmd)
		}
	}
	return raft.RPCResponse{Error: guard.ErrDiskFull}
}

// askUnlessWriting lets raft answer a heartbeat, unless it is busy with a write. Otherwise slow disks would end the leader's
// lease, and a stall below StoreStallLimit would get the machine fenced. The answer is true: raft stores a newer term before
// it votes in it. To the leader of a term that is not stored yet it is only a sign of life: see relay.acknowledge.
func (c *catchUp) askUnlessWriting(rpc raft.RPC, cmd *raft.AppendEntriesRequest) raft.RPCResponse {
	answer := make(chan raft.RPCResponse, 1)
	go func() { answer <- c.askUnlessFull(rpc) }()
	poll := time.NewTicker(succession.WritePoll)
	defer poll.Stop()
	for w := &c.r.writes; ; {
		select {
		case a := <-answer:
			return a
		case <-poll.C:
		}
		leaving := w.OfTerm.Load() // before the term is read, which that write changes
		if term := c.r.standing.Term(); w.IsPending(c.r.cfg.StoreStallLimit) && (cmd.Term > term || cmd.Term == term && !leaving) {
			return c.answerHeartbeat(cmd)
		}
	}
}

// probeDisk stores the present term again, after the entries that are being written. That shows the leader how fast this
// server could vote now.
func (c *catchUp) probeDisk(rpc raft.RPC) raft.RPCResponse {
	return c.inTurn(rpc, func() raft.RPCResponse {
		r := c.r
		r.writes.StoringTerm.Lock()
		defer r.writes.StoringTerm.Unlock()
		return raft.RPCResponse{Error: r.guard.CallOnce("writing the term", func() error {
			term, err := r.disk.Stable.GetUint64([]byte(storage.TermKey))
			if err != nil {
				return err
			}
			return r.disk.Stable.SetUint64([]byte(storage.TermKey), term)
		})}
	})
}

// stopAndKeep ends the server and fails all further calls to its log, so that the files stay as they are.
func (r *Replica) stopAndKeep(cause error) {
	r.Fail(cause)
	r.guard.Poison(cause)
}

// checkRemoved is called before raft removes the end of the log. It ends a server that has applied some of these entries:
// they were committed, and then forgotten by the servers that have opened a doubt since. raft would not apply what
// takes their place, so the machine has to be rebuilt by a restart.
func (r *Replica) checkRemoved(from uint64) {
	running := r.transport.Raft()
	if running == nil || r.catchUp.incoming.Load() != nil {
		return // the leader's snapshot is on the disk and in the machine, and replaces the whole log
	}
	applied := running.AppliedIndex()
	if from > applied {
		return
	}

	lost := fmt.Errorf("the cluster has lost entries %d to %d, which this server has applied", from, applied)
	if err := r.disk.DropSnapshots(from); err != nil {
		r.stopAndKeep(fmt.Errorf("%w: %w", lost, err))
		return
	}
	r.stopAndKeep(fmt.Errorf("%w: start it again, it then catches up from the other servers", lost))
}
