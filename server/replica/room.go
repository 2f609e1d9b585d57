package replica

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// roomPoll is how often the free space is measured.
	roomPoll = time.Second
	// roomNeeded is how much must be free before a server with a full disk continues: a file of the log, and some.
	roomNeeded = 2 * segmentSize
	// peerSpaceLimit is how long the free space that another server has reported counts as known. Without a leader
	// that is reported once in each election.
	peerSpaceLimit = 10 * time.Second
)

// errDiskFull fails the requests that a server with a full disk cannot serve or must not send.
var errDiskFull = errors.New("the disk of the server is full")

// room is the free space of this server and of its peers. The zero value knows nothing.
type room struct {
	mu       sync.Mutex
	measured Space  // never SpaceFull
	needed   uint64 // as in Space: the disk is full while it is not 0
	// changed is closed when the disk becomes full or stops being so; nil if no one has asked since.
	changed chan struct{}
	peers   map[string]reportedSpace
}

// reportedSpace is the free space that another server has reported, and when.
type reportedSpace struct {
	Space
	at time.Time
}

func (m *room) space() Space {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.measured
	if m.needed > 0 {
		s.Level, s.Needed = SpaceFull, m.needed
	}
	return s
}

// watch reports whether the disk is full, and returns a channel that is closed when that changes.
func (m *room) watch() (full bool, changed <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.changed == nil {
		m.changed = make(chan struct{})
	}
	return m.needed > 0, m.changed
}

// setNeeded marks the disk as full until so many bytes are free, or with 0 as writable. It reports whether that is a
// change from the one to the other.
func (m *room) setNeeded(needed uint64) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	changed = (needed > 0) != (m.needed > 0)
	m.needed = needed
	if changed && m.changed != nil {
		close(m.changed)
		m.changed = nil
	}
	return changed
}

// setMeasured stores a measurement and returns the one before.
func (m *room) setMeasured(s Space) (before Space) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before, m.measured = m.measured, s
	return before
}

func (m *room) setPeer(server string, s Space) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.peers == nil {
		m.peers = map[string]reportedSpace{}
	}
	m.peers[server] = reportedSpace{s, time.Now()}
}

// peer returns what another server has reported lately, or the zero value.
func (m *room) peer(server string) Space {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.peers[server]; time.Since(p.at) < peerSpaceLimit {
		return p.Space
	}
	return Space{}
}

// setFull marks the disk as full after op has failed, which needs extra bytes beyond roomNeeded.
func (g *guard) setFull(op string, extra uint64) {
	if g.room.setNeeded(roomNeeded + extra) {
		g.log.Error("disk is full, the server waits for free space", slog.String("dir", g.dir), slog.String("call", op))
	}
}

// waitForRoom blocks one of raft's calls while the disk is full, and returns true. raft cannot be given the error
// instead: a follower that has just removed the end of its log would reject all later entries. waitForRoom returns
// false at once for a leader, which must step down, and when the replica closes.
func (g *guard) waitForRoom() bool {
	for {
		full, changed := g.room.watch()
		if !full || g.leads() {
			return !full
		}
		select {
		case <-g.released:
			return false
		case <-changed:
		}
	}
}

// watchRoom measures the free space, and lets a server with a full disk continue when there is enough.
func (r *Replica) watchRoom() {
	for r.sleep(roomPoll) {
		now := r.measureRoom()
		needed := r.guard.room.space().Needed
		if needed == 0 || now.Level != SpaceUnknown && (now.Free < needed || now.Inodes < inodesNeeded) {
			continue
		}
		// After any other error the write itself shows what is wrong.
		if !isFull(r.disk.probe(needed)) {
			r.guard.room.setNeeded(0)
			r.log.Info("disk has free space again, the server continues", slog.String("dir", r.disk.name), slog.Uint64("free_mib", now.Free>>20))
		}
	}
}

// measureRoom measures the free space, and warns when it has become low.
func (r *Replica) measureRoom() Space {
	now := r.disk.measure(r.cfg.WarnFree)
	if before := r.guard.room.setMeasured(now); now.Level == SpaceLow && before.Level != SpaceLow {
		r.log.Warn("little space left in the data folder", slog.String("dir", r.disk.name), slog.Uint64("free_mib", now.Free>>20),
			slog.Uint64("free_inodes", now.Inodes))
	}
	return now
}

// askUnlessFull lets raft answer a request, unless the disk is full or becomes so meanwhile: raft's main goroutine waits
// for free space then, and the master would fence a server that stays silent. raft may still get the request later, as
// it would one that the network has delayed.
func (c *catchUp) askUnlessFull(rpc raft.RPC) raft.RPCResponse {
	full, changed := c.r.guard.room.watch()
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
	term := c.r.standing.term()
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
	return raft.RPCResponse{Error: errDiskFull}
}

// leads reports whether raft's main goroutine, on which this must be called, leads.
func (r *Replica) leads() bool { return r.raft.State() == raft.Leader }
