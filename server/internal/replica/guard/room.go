package guard

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"lock_gulmd/server/internal/replica/storage"
)

const (
	// RoomNeeded is how much must be free before a server with a full disk continues: a file of the log, and some.
	RoomNeeded = 2 * storage.SegmentSize
	// PeerSpaceLimit is how long the free space that another server has reported counts as known. Without a leader
	// that is reported once in each election.
	PeerSpaceLimit = 10 * time.Second
)

// ErrDiskFull fails the requests that a server with a full disk cannot serve or must not send.
var ErrDiskFull = errors.New("the disk of the server is full")

// Room is the free space of this server and of its peers. The zero value knows nothing.
type Room struct {
	mu       sync.Mutex
	measured storage.Space // never SpaceFull
	needed   uint64        // as in Space: the disk is full while it is not 0
	// changed is closed when the disk becomes full or stops being so; nil if no one has asked since.
	changed chan struct{}
	peers   map[string]reportedSpace
}

// reportedSpace is the free space that another server has reported, and when.
type reportedSpace struct {
	storage.Space
	at time.Time
}

// Space returns this server's free space.
func (m *Room) Space() storage.Space {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.measured
	if m.needed > 0 {
		s.Level, s.Needed = storage.SpaceFull, m.needed
	}
	return s
}

// Watch reports whether the disk is full, and returns a channel that is closed when that changes.
func (m *Room) Watch() (full bool, changed <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.changed == nil {
		m.changed = make(chan struct{})
	}
	return m.needed > 0, m.changed
}

// SetNeeded marks the disk as full until so many bytes are free, or with 0 as writable. It reports whether that is a
// change from the one to the other.
func (m *Room) SetNeeded(needed uint64) (changed bool) {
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

// SetMeasured stores a measurement and returns the one before.
func (m *Room) SetMeasured(s storage.Space) (before storage.Space) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before, m.measured = m.measured, s
	return before
}

// SetPeer records the free space that another server has reported.
func (m *Room) SetPeer(server string, s storage.Space) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.peers == nil {
		m.peers = map[string]reportedSpace{}
	}
	m.peers[server] = reportedSpace{s, time.Now()}
}

// Peer returns what another server has reported lately, or the zero value.
func (m *Room) Peer(server string) storage.Space {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.peers[server]; time.Since(p.at) < PeerSpaceLimit {
		return p.Space
	}
	return storage.Space{}
}

// SetFull marks the disk as full after op has failed, which needs extra bytes beyond roomNeeded.
func (g *Guard) SetFull(op string, extra uint64) {
	if g.Room.SetNeeded(RoomNeeded + extra) {
		g.log.Error("disk is full, the server waits for free space", slog.String("dir", g.dir), slog.String("call", op))
	}
}

// waitForRoom blocks one of raft's calls while the disk is full, and returns true. raft cannot be given the error
// instead: a follower that has just removed the end of its log would reject all later entries. waitForRoom returns
// false at once for a leader, which must step down, and when the replica closes.
func (g *Guard) waitForRoom() bool {
	for {
		full, changed := g.Room.Watch()
		if !full || g.Leads() {
			return !full
		}
		select {
		case <-g.released:
			return false
		case <-changed:
		}
	}
}
