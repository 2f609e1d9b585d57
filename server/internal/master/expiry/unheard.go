package expiry

import (
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state/member"
)

// transitShare: a heartbeat may be on its way for this part of the expiry time, as when a link has just become slow.
const transitShare = 8

// noteExpected keeps the sessions that should be sending heartbeats, for MissesNodes.
func (e *Expiry) noteExpected(l *look) {
	var sessions []uint64
	for _, x := range l.sessions {
		if !x.Flags.Has(member.Server) {
			sessions = append(sessions, x.Number)
		}
	}
	e.beating.Store(&sessions)
}

// MissesNodes reports whether the heartbeat of a node is overdue. It does not wait for the state.
func (e *Expiry) MissesNodes() bool {
	sessions := e.beating.Load()
	node, err := timing.ForNode(e.Settings.HeartbeatRate, e.Settings.Expiry)
	if sessions == nil || err != nil {
		return false
	}
	overdue := node.Beat + node.BeatShift + e.Settings.Expiry/transitShare
	for _, session := range *sessions {
		if at, known := e.Beats.LastHeard(session); known && time.Since(at) > overdue {
			return true
		}
	}
	return false
}
