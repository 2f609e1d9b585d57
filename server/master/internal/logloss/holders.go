package logloss

import (
	"context"
	"fmt"
	"slices"

	"lock_gulmd/server/member"
	"lock_gulmd/server/reason"
	"lock_gulmd/server/state"
)

// A node is accounted for when each of its holders is cleared: the holder has nothing that this log lacks. The table
// in deploy/docs/safety.md says who vouches for each kind.

// holder is a session of a node. Its login may be lost, so that the state does not know it.
type holder struct {
	node    string
	session uint64
}

// Position is a place in the log as a node has seen it.
type Position struct{ Term, Index uint64 }

// ProgramSeen is what a node daemon has passed on to one of its programs.
type ProgramSeen struct {
	Session uint64
	// Name is for display.
	Name string
	// Seen is nil if the daemon does not know.
	Seen *Position
}

// Judged records that all that a session holds is known here, or that it is about to hold nothing.
func (t *Doubt) Judged(session uint64) {
	t.View(func(s *state.State) {
		if x, known := s.Members().Session(session); known && s.Doubt().Open() {
			t.clear(holder{x.Node, session})
			t.isAccounted(s, x.Node)
		}
	})
}

// Logout commits a logout with commit. During a doubt it also clears the holder, unless its locks stay.
func (t *Doubt) Logout(ctx context.Context, logout state.Logout, commit func(context.Context, state.Command) (state.Result, error)) (state.Result, error) {
	keepsLocks, suspect := false, false
	t.View(func(s *state.State) {
		x, _ := s.Members().Session(logout.Session)
		keepsLocks = logout.Ended && x.Program.OnEnd == member.KeepLocks || !logout.Ended && s.Views().IsMember(logout.Session)
		suspect = s.Doubt().Open() && s.Doubt().Predates(logout.Session)
	})
	if suspect {
		// The session may leave a dirty journal. That stands for its lost locks only if it is dirty when the doubt ends.
		t.logouts.Add(1)
		defer t.logouts.Add(-1)
		ctx = context.WithoutCancel(ctx)
	}
	if !keepsLocks {
		t.Judged(logout.Session)
	}
	return commit(ctx, logout)
}

// ReleasedLost records that a session of a node which the state does not know holds nothing.
func (t *Doubt) ReleasedLost(node string, session uint64) { t.clear(holder{node, session}) }

func (t *Doubt) clear(h holder) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cleared[h] = true
}

// SetPrograms records all programs of a node daemon.
func (t *Doubt) SetPrograms(daemon uint64, programs []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.programs[daemon] = programs
}

// Vouch takes the positions of a node daemon for the holders that cannot speak. left is nil if the daemon does not know
// what its machine holds without a process. Call it while a doubt is open, before Judged and SetPrograms.
func (t *Doubt) Vouch(s *state.State, daemon *member.Session, left *Position, programs []ProgramSeen) {
	isKnown := func(p *Position) (known bool) {
		if p == nil || p.Term < s.Doubt().BeforeTerm { // a holder that cannot speak keeps its position through many terms
			return p != nil
		}
		_, known = t.SeenUpTo(s, p.Term, p.Index)
		return known
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leftUnknown[daemon.Number] = !isKnown(left) && s.ClusterLease() == 0 // with leases only, nothing is held without a process
	for _, p := range programs {
		h := holder{daemon.Node, p.Session}
		// With leases only, the job of an ended session was not fenced: it counts until the daemon has killed it.
		if _, lives := s.Members().Session(p.Session); isKnown(p.Seen) && (lives || s.ClusterLease() == 0) {
			t.cleared[h] = true
		} else {
			t.names[h] = member.Clip(p.Name)
		}
	}
}

// unaccounted returns the nodes that may hold something that the servers have lost, by name: of the
// configuration, and those that only the state still knows.
func (t *Doubt) unaccounted(s *state.State) []string {
	nodes := t.fencedNodes()
	for _, n := range s.Members().Nodes() {
		if n.State == member.LoggedIn || n.State == member.Expired {
			nodes = append(nodes, n.Name)
		}
	}
	slices.Sort(nodes)

	return slices.DeleteFunc(slices.Compact(nodes), func(node string) bool { return t.isAccounted(s, node) })
}

// isAccounted reports whether a node holds nothing that the servers have lost: it was fenced or
// acknowledged since, or all its holders are cleared. A lock server holds nothing. If it
// answers it speaks for its machine, unless a node daemon runs there. If it does not, only a node daemon can.
func (t *Doubt) isAccounted(s *state.State, node string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, settled := slices.BinarySearch(s.Doubt().Settled, node); settled {
		return true
	}
	if _, refused := t.refused[node]; refused || t.accounted[node] {
		return !refused
	}

	shown := t.answering[node] && !t.daemons[node]
	serverSilent, hasDaemon := false, false
	for x := range s.Members().SessionsOf(node) {
		isServer := x.Flags.Has(member.Server)
		if x.Expired || !t.cleared[holder{node, x.Number}] && !isServer || len(t.unknownBehind(s, x)) > 0 {
			return false
		}
		shown = shown || !isServer
		_, isDaemon := t.programs[x.Number]
		serverSilent, hasDaemon = serverSilent || isServer && !t.answering[node], hasDaemon || isDaemon
	}
	if serverSilent && !hasDaemon {
		return false
	}
	if shown {
		t.accounted[node] = true
	}
	return shown
}

// unknownBehind names the holders behind a node daemon that are not cleared. The caller holds mu.
func (t *Doubt) unknownBehind(s *state.State, daemon *member.Session) (names []string) {
	if t.leftUnknown[daemon.Number] {
		names = append(names, "the kernel or an ended application")
	}
	for _, number := range t.programs[daemon.Number] {
		h := holder{daemon.Node, number}
		switch x, known := s.Members().Session(number); {
		case t.cleared[h]:
		case known && x.Node == h.node:
			names = append(names, fmt.Sprintf("%s[%d]", x.Process, x.Program.PID))
		case t.names[h] != "":
			names = append(names, t.names[h])
		default:
			names = append(names, fmt.Sprintf("session %d", number))
		}
	}
	return names
}

// unknownHolders names the holders of a node for which its daemon cannot vouch, as "backup[4711] on fs01".
func (t *Doubt) unknownHolders(s *state.State, node string) (names []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for x := range s.Members().SessionsOf(node) {
		if x.Expired {
			continue
		}
		for _, name := range t.unknownBehind(s, x) {
			names = append(names, name+" on "+node)
		}
	}
	return names
}

// repeatLogouts ends the sessions of programs that their node daemon does not list: their logout is lost, and no one else
// would end them. A daemon records a program before it logs it in, so only a login in this term can be newer than the list.
func (t *Doubt) repeatLogouts(ctx context.Context) error {
	var gone []uint64
	t.View(func(s *state.State) {
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, x := range s.Members().Sessions() {
			listed, hasList := t.programs[x.Program.Daemon]
			if hasList && !x.Expired && s.Seen(x.Number) <= t.Before && !slices.Contains(listed, x.Number) {
				gone = append(gone, x.Number)
			}
		}
	})
	for _, session := range gone {
		// Whether it had logged out by itself is lost, too. Ended keeps the locks that it may have wanted to leave.
		result, err := t.Do(ctx, state.Logout{Session: session, Ended: true})
		if err != nil {
			return err
		}
		if result.Reason == reason.None {
			t.Log.Warn("lost logout of a program repeated", "node", result.Node, "session", session)
		}
	}
	return nil
}

// fencedNodes returns the names of the nodes that may log in and can be fenced, or all of a leases-only cluster.
func (t *Doubt) fencedNodes() (names []string) {
	for _, n := range t.Cluster().Nodes {
		if len(n.Methods) > 0 || t.Cluster().LeasesOnly() {
			names = append(names, n.Name)
		}
	}
	return names
}
