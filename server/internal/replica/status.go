package replica

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/roster"
	"lock_gulmd/server/internal/replica/succession"
)

// Status is what a replica knows about itself and the cluster at one moment.
//
// The server's role follows from it and from whether the layer above has taken
// over: Leading and taken over, master; Leading or Candidate otherwise,
// arbitrating; a Leader that is another server, standby; none, pending.
type Status struct {
	Server    string
	Leading   bool   // raft's leader; may be stale by up to LeaderLease
	Candidate bool   // in an election
	Leader    string // name of the leader as far as known, or ""
	Successor string // the server to which this one has just handed leadership over, while no leader is known
	Term      uint64

	CommitIndex  uint64
	AppliedIndex uint64 // last command the machine has applied; entries of raft's own do not count
	LastIndex    uint64

	// LastContact is the time since this follower heard from a leader; 0 for the
	// leader, negative if it never did.
	LastContact time.Duration
	// Quorate: a leader with a majority that answered within LeaderLease, or a
	// follower that heard from its leader within HeartbeatTimeout.
	Quorate  bool
	InFlight int // commands proposed and not yet answered
	// Replaying: this server still applies entries that it has had for a while, after its start or on a
	// new disk.
	Replaying bool
	Peers     []PeerStatus
	Failed    error // why the replica stopped, if it did

	// Dir is the data directory, "" for Memory, and Space its free space.
	Dir   string
	Space Space

	// Cluster is the ID that was drawn when the cluster was founded; "" if this server's
	// disk is empty and belongs to none.
	Cluster string
	// DataLost: the disk is empty, although the cluster is known to have run.
	DataLost bool
	// Waits says what a server without a cluster waits for.
	Waits []roster.Wait
	// BrokenPaths has a sentence for each address of another server that does not answer, although its other one does.
	BrokenPaths []string

	// Doubtful: this server's disk may have forgotten what it acknowledged. It has
	// no free vote and its acknowledgements do not count until it has caught up.
	Doubtful    bool
	DoubtReason string // why, for operators; "" if the server is trusted
	// Awaited are the servers that this server's election waits for, since those
	// present may have forgotten committed entries. After AwaitedUntil it goes on
	// without them, and opens a doubt.
	Awaited      []string
	AwaitedUntil time.Time
}

// Arbitrating reports whether this server leads or stands for election.
func (s Status) Arbitrating() bool { return s.Leading || s.Candidate }

// replayLag is how many entries the machine of a standby may get behind its log, more than a leader has in
// flight as a rule.
const replayLag = 1024

// isReplaying reports whether the machine is far behind the log, since this server was started or by more
// than replayLag, and has not come within caughtUpLag again. A log that lacks entries which the leader has
// committed may have an old list of servers, in which an earlier disk of this one has a vote.
func (r *Replica) isReplaying() bool {
	applied, last, committed := r.machineIndex(), r.raft.LastIndex(), r.transport.Committed()
	switch lag := max(last, committed, applied) - applied; {
	case lag > replayLag:
		r.caughtUp.Store(false)
	case lag <= caughtUpLag && last >= committed:
		r.caughtUp.Store(true)
	}
	return !r.caughtUp.Load()
}

// HasVote reports whether this server has a vote, as far as it knows the list of servers.
func (s Status) HasVote() bool {
	return slices.ContainsFunc(s.Peers, func(p PeerStatus) bool { return p.Self && p.Voter })
}

// PeerStatus is one server of the log's configuration.
type PeerStatus = succession.PeerStatus

// Leadership says whether this server is Leading, and in which Term. When Term grows between two values
// that both say Leading, leadership was lost and won again in between.
type Leadership = succession.Leadership

func (r *Replica) leadershipNow() Leadership { return r.succession.LeadershipNow() }

// Leadership delivers the newest value after each change, and the first one at
// the start. A value that was not read in time is replaced by the next one; the
// newest is never lost. There is one channel: use it from one place.
func (r *Replica) Leadership() <-chan Leadership { return r.leadership }

func (r *Replica) watchLeadership() {
	var last *Leadership
	for {
		now := r.leadershipNow()
		if last == nil || last.Leading != now.Leading || now.Leading && last.Term != now.Term {
			r.publishLeadership(now)
			last = &now
		}
		select {
		case <-r.notify:
		case <-r.stop:
			r.publishLeadership(Leadership{})
			return
		}
	}
}

func (r *Replica) publishLeadership(l Leadership) {
	select {
	case <-r.leadership:
	default:
	}
	r.leadership <- l // room for one, and only this goroutine writes
}

// Status reports where this server and, if it leads, its peers stand.
func (r *Replica) Status() Status {
	l := r.leadershipNow()
	state := r.raft.State()
	_, leader := r.raft.LeaderWithID()
	isForgotten := r.standing.Newcomer.Load() && time.Since(r.lastContact()) > r.pace.Patience() // raft's own timeout is out of reach
	if r.succession.IsAbandonedCandidate(state) || isForgotten {
		leader = ""
	}
	s := Status{
		Server:       r.cfg.Server,
		Leading:      l.Leading,
		Candidate:    state == raft.Candidate,
		Leader:       string(leader),
		Term:         l.Term,
		CommitIndex:  r.raft.CommitIndex(),
		AppliedIndex: r.fsm.applied.Load(),
		LastIndex:    r.raft.LastIndex(),
		LastContact:  -1,
		InFlight:     r.inflight.commandCount(),
		Cluster:      r.registry.Roster().Cluster,
		DataLost:     r.registry.DataLost(),
		Waits:        r.registry.Waits(),
		BrokenPaths:  r.layer.BrokenPaths(),
	}

	if p := r.failure.Load(); p != nil {
		s.Failed = *p
	}

	s.Dir, s.Space = r.cfg.Dir, r.guard.Room.Space()
	if s.Space.Full() && !l.Leading {
		s.Candidate, s.Leader = false, r.leaderWhileFull(s.Leader)
	}

	if at := r.lastContact(); !at.IsZero() {
		s.LastContact = time.Since(at)
	}
	if l.Leading {
		s.LastContact = 0
	}

	s.DoubtReason = r.standing.Doubt()
	s.Doubtful = s.DoubtReason != ""
	if s.Leader == "" {
		s.Successor = r.succession.Handover.Transfer.Successor(r.cfg.ElectionTimeout)
		s.Awaited, s.AwaitedUntil = r.transport.Awaited()
	}

	if x := r.transport.Resigned(); x != nil && x.Term == l.Term {
		s.Leader = r.leaderWhileFull("") // raft still names this server
		if s.Leader == "" && time.Since(x.At) <= r.cfg.ElectionTimeout {
			s.Successor = x.Successor
		}
	}

	s.Replaying = r.isReplaying()
	s.Peers = r.peerStatus(l)
	s.Quorate = r.quorate(s)
	return s
}

// leaderWhileFull returns the leader of a server whose disk is full, or "". raft hears no heartbeats then, and still
// names the given one.
func (r *Replica) leaderWhileFull(named string) string {
	if time.Since(r.lastContact()) > r.pace.Allowed() {
		return ""
	}
	if heard := r.catchUp.heard.Load(); heard != nil && heard.Heard.After(r.raft.LastContact()) {
		return heard.Leader
	}
	return named
}

// hasCaughtUp reports whether a machine that has applied the log up to an index is about as far as the one of
// this leader. Without Config.Digest it is not known, and true.
func (r *Replica) hasCaughtUp(applied uint64) bool {
	return r.cfg.Digest == nil || applied+caughtUpLag >= r.machineIndex()
}

// machineIndex returns the index of the last command that the machine has applied, also within a
// snapshot.
func (r *Replica) machineIndex() uint64 {
	if r.cfg.Digest == nil {
		return r.raft.LastIndex()
	}
	index, _ := r.cfg.Digest()
	return index
}

func (a *admission) commandCount() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.count
}

func (r *Replica) peerStatus(l Leadership) []PeerStatus {
	servers := r.raft.GetConfiguration().Configuration().Servers
	out := slices.Grow([]PeerStatus(nil), len(servers))
	for _, srv := range servers {
		p := PeerStatus{
			Name:        string(srv.ID),
			Voter:       srv.Suffrage == raft.Voter,
			Self:        string(srv.ID) == r.cfg.Server,
			LastContact: -1,
		}
		if c, ok := r.transport.Contact(p.Name, l.Term); ok && l.Leading {
			p.LastContact, p.MatchIndex = time.Since(c.When), c.Match
			p.Doubtful, p.Counts, p.Behind = !c.Trusted, c.Counts, !c.Current || c.Newcomer
			p.Hung = c.Sync >= HungAfter
			p.Applied, p.Digest, p.Node = c.Applied, c.Digest, c.Node
			p.SeenTerm, p.SeenIndex, p.Boot = c.Seen.Term, c.Seen.Index, c.Boot
		}
		shown := r.registry.Sight(p.Name).Hello
		p.Level, p.Release, p.Start = shown.Level, shown.Release, shown.Starts
		p.Dir, p.Space = shown.Dir, r.guard.Room.Peer(p.Name)
		if p.Self {
			p.Dir, p.Space = r.cfg.Dir, r.guard.Room.Space()
			p.Node = r.cfg.Node != nil && r.cfg.Node()
			if !p.Node && r.cfg.Seen != nil {
				p.SeenTerm, p.SeenIndex = r.cfg.Seen()
			}
			if r.cfg.Boot != nil {
				p.Boot = r.cfg.Boot()
			}
			p.Level, p.Release = r.cfg.Level, r.cfg.Release
		}
		out = append(out, p)
	}
	return out
}

func (r *Replica) quorate(s Status) bool {
	if s.Failed != nil {
		return false
	}
	if !s.Leading {
		return s.Leader != "" && s.LastContact >= 0 && s.LastContact <= r.pace.Allowed()
	}
	voters, heard := 0, 0
	for _, p := range s.Peers {
		if !p.Voter {
			continue
		}
		voters++
		if p.Self || p.LastContact >= 0 && p.LastContact <= r.cfg.LeaderLease+r.pace.RoundTrips(1) && !p.Space.Full() {
			heard++
		}
	}
	return heard > voters/2
}
