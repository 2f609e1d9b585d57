package voters

import (
	"fmt"
	"slices"
	"strings"

	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// caughtUpLag is how many entries a server may lack that is needed for a majority: with more,
// lock requests would wait for it.
const caughtUpLag = 64

// lineup is what the state wants the lock servers to be, and how they are.
type lineup struct {
	self string
	// servers are those of the configuration, none while the state has no configuration.
	servers []string
	disks   state.Disks
	// away are tenure.ServersAway, and left those of them that have logged out.
	away, left []string
	// toFence are the expired nodes that need a fence agent.
	toFence   []string
	peers     []replica.PeerStatus
	committed uint64
	// incomplete: the cluster was recovered from one server and serves no node yet.
	incomplete bool
}

// lineupOf returns the lineup at this moment.
func lineupOf(r tenure.Reader, self string) lineup {
	status := r.Servers()
	l := lineup{self: self, peers: status.Peers, committed: status.CommitIndex}
	r.View(func(s *state.State) {
		l.servers, l.disks, l.away = slices.Clone(s.Configuration().Servers), s.Disks().Clone(), tenure.ServersAway(s)
		l.left = slices.Clone(s.ServersLeft())
		for _, id := range s.Members().Pending() {
			if s.NeedsAgents(id.Node) {
				l.toFence = append(l.toFence, id.Node)
			}
		}
		l.incomplete = len(s.Doubt().FormerServers) > 0
	})
	return l
}

func (l *lineup) wants(server string) bool {
	return len(l.servers) == 0 || slices.Contains(l.servers, server)
}

// peer returns what is known of a server, the zero value if it is not in the log's list.
func (l *lineup) peer(server string) replica.PeerStatus {
	i := slices.IndexFunc(l.peers, func(p replica.PeerStatus) bool { return p.Name == server })
	if i < 0 {
		return replica.PeerStatus{}
	}
	return l.peers[i]
}

// voters counts the servers that have a vote.
func (l *lineup) voters() (n int) {
	for _, p := range l.peers {
		if p.Voter {
			n++
		}
	}
	return n
}

// isReady reports whether a server answers, counts for a majority, and has about all that is committed.
func (l *lineup) isReady(p replica.PeerStatus) bool { return l.whyNotReady(p) == "" }

// whyNotReady returns what keeps a server from being ready, as the rest of a sentence; "" for nothing.
func (l *lineup) whyNotReady(p replica.PeerStatus) string {
	switch {
	case p.Self:
		return ""
	case p.LastContact < 0 || p.LastContact >= tenure.ContactLimit:
		return "does not answer, start it"
	case slices.Contains(l.left, p.Name):
		return "is logged out"
	case slices.Contains(l.away, p.Name):
		return "is being fenced"
	case p.Space.Full():
		return "has a full disk"
	case p.MustCatchUp(), p.MatchIndex+caughtUpLag <= l.committed:
		return "is catching up"
	}
	return ""
}

// checkWithout returns an error unless the servers that have a vote can do without the given one.
func (l *lineup) checkWithout(server string) error {
	if !l.peer(server).Voter {
		return nil
	}
	var missing []string
	for _, p := range l.peers {
		if why := l.whyNotReady(p); p.Voter && p.Name != server && why != "" {
			missing = append(missing, p.Name+" "+why)
		}
	}
	others := l.voters() - 1
	if ready := others - len(missing); ready <= others/2 {
		return fmt.Errorf("%d of the %d other servers are ready, which is no majority: %s", ready, others, strings.Join(missing, "; "))
	}
	return nil
}

// stepKind says what is to be done with a server.
type stepKind int

const (
	handOver    stepKind = iota // another server becomes master, since this one is to be removed
	feed                        // it gets the data
	giveVote                    // it gets a vote when it has caught up
	replaceDisk                 // its new disk takes the place of the old one
	admitDisk                   // it is new, and its empty disk is let in
	remove                      // it is taken out of the cluster
)

// step is one change that brings the servers closer to what the state wants.
type step struct {
	kind   stepKind
	server string
	disk   state.Replacement // of replaceDisk
}

// steps returns what is to be done, in order. The servers that stay or come get their votes before
// others lose theirs.
func (l *lineup) steps() []step {
	var all []step
	if !l.wants(l.self) && slices.ContainsFunc(l.servers, func(s string) bool { return l.peer(s).Voter }) {
		all = append(all, step{kind: handOver, server: l.self})
	}

	replaced := func(server string) bool {
		return slices.ContainsFunc(l.disks.Replacements, func(r state.Replacement) bool { return r.Server == server })
	}
	for _, d := range l.disks.Admitted {
		switch p := l.peer(d.Server); {
		case !l.wants(d.Server), replaced(d.Server), p.Voter:
		case p.Name == "":
			all = append(all, step{kind: feed, server: d.Server})
		default:
			all = append(all, step{kind: giveVote, server: d.Server})
		}
	}
	for _, r := range l.disks.Replacements {
		if l.wants(r.Server) {
			all = append(all, step{kind: replaceDisk, server: r.Server, disk: r})
		}
	}
	for _, server := range l.servers {
		if !l.disks.Has(server) && !replaced(server) {
			all = append(all, step{kind: admitDisk, server: server})
		}
	}
	for _, server := range l.unwanted() {
		all = append(all, step{kind: remove, server: server})
	}
	return all
}

// unwanted returns the other servers that take part although the configuration does not name them.
func (l *lineup) unwanted() []string {
	var names []string
	for _, p := range l.peers {
		names = append(names, p.Name)
	}
	for _, d := range l.disks.Admitted {
		names = append(names, d.Server)
	}
	for _, r := range l.disks.Replacements {
		names = append(names, r.Server)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(s string) bool { return l.wants(s) || s == l.self })
}

// describe returns what the status reports about a step.
func (l *lineup) describe(s step) diagnosis.Fact {
	f := diagnosis.Fact{Kind: diagnosis.KindServerChange, Cause: diagnosis.ServerToAdd, Step: diagnosis.StepAdd, StepServer: s.server}
	switch s.kind {
	case handOver:
		f.Step, f.Cause = diagnosis.StepRemove, diagnosis.MasterToRemove
	case remove:
		f.Step, f.Cause = diagnosis.StepRemove, diagnosis.ServerToRemove
	case replaceDisk:
		f.Step, f.Cause, f.Operator = diagnosis.StepReplaceDisk, diagnosis.DiskToReplace, s.disk.Operator
	case giveVote:
		f.Step, f.Cause = diagnosis.StepCatchUp, diagnosis.ServerToCatchUp
		if p := l.peer(s.server); p.LastContact >= 0 { // only the master knows more
			f.Cause, f.Count, f.Limit = diagnosis.ServerCatchingUp, p.MatchIndex, l.committed
		}
	}
	return f
}
