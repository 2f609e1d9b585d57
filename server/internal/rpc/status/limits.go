package status

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
)

// reachedLimits describes the limits of cluster.ccs because of which requests are rejected now.
func (m *Model) reachedLimits() (out []*gulmv1.Wait) {
	m.cfg.Machine.View(func(s *state.State) { out = diagnosis.LimitWaits(scarceLimits(s)) })
	return out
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
	at  time.Time
	err error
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
	r.streams[node] = rejection{time.Now(), err}
}

// waits describes the recent rejections of a server, and forgets the others.
func (r *rejections) waits(server string) (out []*gulmv1.Wait) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.connection) < rejectionTime {
		out = append(out, diagnosis.Fact{Kind: diagnosis.KindConnectionLimit, Server: server}.Wait())
	}
	maps.DeleteFunc(r.streams, func(_ string, x rejection) bool { return time.Since(x.at) >= rejectionTime })
	for _, node := range slices.Sorted(maps.Keys(r.streams)) {
		out = append(out, diagnosis.Fact{Kind: diagnosis.KindQueueLimit, Node: node, Report: r.streams[node].err.Error()}.Wait())
	}
	return out
}

// NoteRejectedConnection records that a connection or call was rejected for a limit.
func (m *Model) NoteRejectedConnection() { m.rejections.noteConnection() }

// NoteStreamEnd records the error with which a node's stream has ended, if that is a limit.
func (m *Model) NoteStreamEnd(node string, err error) { m.rejections.noteStreamEnd(node, err) }
