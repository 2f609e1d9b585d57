package arrival

import (
	"context"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Heartbeats are not in the log, but each node's last command is (member.Node.Seen). A node whose last command follows the start of the
// whole cluster has come back, whichever master has heard it.
// The rule errs only towards waiting: a server that has restored a snapshot knows only that the start was not after it.

// FindHeard ends the wait for the nodes that earlier masters have heard. The takeover calls it with the state before the term, unless
// the term begins with another start. startIndex is a log index that is not before the start.
func (a *Arrivals) FindHeard(s *state.State, startIndex uint64) {
	a.heardEarlier = map[string]bool{}
	for _, n := range s.Members().Nodes() {
		a.heardEarlier[n.Name] = n.State == member.LoggedIn && n.Seen > startIndex
	}
}

// RecordHeard tells later masters which awaited nodes this one has heard, until ctx ends. It commits a group without requests for
// each node that has had no command in this term.
func (a *Arrivals) RecordHeard(ctx context.Context) error {
	for timing.Sleep(ctx, a.LookPeriod()) {
		var groups []state.Group
		a.View(func(s *state.State) { groups = a.unrecorded(s) })
		if len(groups) == 0 {
			continue
		}
		if _, err := a.Do(ctx, &state.Batch{Groups: groups}); err != nil {
			return err
		}
	}
	return nil
}

// unrecorded returns the groups that RecordHeard has to commit.
func (a *Arrivals) unrecorded(s *state.State) (groups []state.Group) {
	// Package logloss takes a command of a lock server's session for its login.
	isHeard := func(x *member.Session) bool {
		return !x.Expired && !x.Flags.Has(member.Server) && a.Beats.IsHeard(x.Number)
	}
	for _, n := range s.Members().Nodes() {
		if !n.Awaited || n.Seen > a.Before {
			continue
		}
		if x := s.Members().FirstSession(n.Name, isHeard); x != nil {
			groups = append(groups, state.Group{Session: x.Number})
		}
	}
	return groups
}
