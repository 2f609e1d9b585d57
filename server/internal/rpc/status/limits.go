package status

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

// reachedLimits describes the limits of cluster.ccs because of which requests are rejected now.
func (m *Model) reachedLimits() (out []*gulmv1.Wait) {
	m.cfg.Machine.View(func(s *state.State) {
		scarce := scarceLimits(s)
		for i := range scarce {
			out = append(out, scarce[i].reached(s)...)
		}
		switch {
		case s.Level() >= lock.UserLevel:
			for i := range scarce {
				out = append(out, scarce[i].refusals(s)...)
			}
		case len(out) == 0:
			out = append(usedShares(s), usedReserve(s)...)
		}
	})
	return out
}

// usedShares names the nodes that get no further session or lockspace, since the rest is kept for others, below lock.UserLevel.
func usedShares(s *state.State) (out []*gulmv1.Wait) {
	add := func(kind diagnosis.Kind, limit uint64, used map[string]uint64) {
		share := s.Members().Share(limit)
		for _, node := range slices.Sorted(maps.Keys(used)) {
			if share > 0 && used[node] >= share {
				text := fmt.Sprintf("node %s has %d of %s = %d; the last quarter is for nodes that have less than %d", node, used[node], kind, limit, share)
				out = append(out, nodeWait(diagnosis.KindNodeShare, node, text, 0))
			}
		}
	}
	limits, sessions := s.Limits(), s.Members().Sessions()
	if limits.Sessions > 0 && member.LastQuarter(uint64(len(sessions)), limits.Sessions) {
		used := map[string]uint64{}
		for i := range sessions {
			used[sessions[i].Node]++
		}
		add(diagnosis.KindMaxSessions, limits.Sessions, used)
	}
	if limits.Lockspaces > 0 && member.LastQuarter(uint64(s.Locks().Counts().Lockspaces), limits.Lockspaces) {
		add(diagnosis.KindMaxLockspaces, limits.Lockspaces, ownLockspaces(s))
	}
	return out
}

// usedReserve names the nodes that get no further lock, since the rest is kept for others, below lock.UserLevel.
func usedReserve(s *state.State) (out []*gulmv1.Wait) {
	pressure := s.Locks().Pressure()
	kind, limit := diagnosis.KindMaxLocks, s.Limits().Locks
	if !pressure.Locks {
		kind, limit = diagnosis.KindMaxResources, s.Limits().Resources
	}
	for _, n := range pressure.Refused {
		text := fmt.Sprintf("node %s has %d locks; the rest of %s = %d is for nodes that have less than %d", n.Node, n.Locks, kind, limit, pressure.Share)
		out = append(out, nodeWait(diagnosis.KindLockReserve, n.Node, text, 0))
	}
	return out
}

// ownLockspaces counts for each node the lockspaces that no other node has joined.
func ownLockspaces(s *state.State) map[string]uint64 {
	own := map[string]uint64{}
	for sp := range s.Locks().Spaces(0) {
		var nodes []string
		for _, session := range sp.Members {
			x, _ := s.Members().Session(uint64(session))
			nodes = append(nodes, x.Node)
		}
		if nodes = slices.Compact(nodes); len(nodes) == 1 {
			own[nodes[0]]++
		}
	}
	return own
}

// rejectionTime is how long the status shows a limit that is only visible when it rejects something.
const rejectionTime = time.Minute

// rejections are the recent ones. The zero value is ready.
type rejections struct {
	mu sync.Mutex
	// connection is when a connection or call was last rejected for a limit.
	connection time.Time
	// streams has the last stream of each node that a full queue ended. Only nodes that have logged in get here.
	streams map[string]rejection
}

type rejection struct {
	at   time.Time
	text string
}

func (r *rejections) noteConnection() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.connection = time.Now()
}

// noteStreamEnd remembers the error with which a node's stream has ended, if that is a limit.
func (r *rejections) noteStreamEnd(node string, err error) {
	if !errors.Is(err, gulmerr.ErrLimit) && !errors.Is(err, gulmerr.ErrUnconfirmed) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.streams == nil {
		r.streams = map[string]rejection{}
	}
	r.streams[node] = rejection{time.Now(), fmt.Sprintf("a stream of node %s was ended within the last minute: %v", node, err)}
}

// waits describes the recent rejections of a server, and forgets the others.
func (r *rejections) waits(server string) (out []*gulmv1.Wait) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.connection) < rejectionTime {
		text := "lock server " + server + " has rejected connections or calls for a limit within the last minute"
		out = append(out, serverWait(diagnosis.KindConnectionLimit, server, text))
	}
	maps.DeleteFunc(r.streams, func(_ string, x rejection) bool { return time.Since(x.at) >= rejectionTime })
	for _, node := range slices.Sorted(maps.Keys(r.streams)) {
		out = append(out, nodeWait(diagnosis.KindQueueLimit, node, r.streams[node].text, 0))
	}
	return out
}

// NoteRejectedConnection records that a connection or call was rejected for a limit.
func (m *Model) NoteRejectedConnection() { m.rejections.noteConnection() }

// NoteStreamEnd records the error with which a node's stream has ended, if that is a limit.
func (m *Model) NoteStreamEnd(node string, err error) { m.rejections.noteStreamEnd(node, err) }
