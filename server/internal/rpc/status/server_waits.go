package status

import (
	"context"
	"slices"
	"sync"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

const (
	// watchPeriod is how often a server checks its own waits while no one asks for its status.
	watchPeriod = time.Second
	// commitLimit is how long commands may be in flight with none applied before the status says so.
	commitLimit = 3 * time.Second
	// lagLimit is the same for a standby that is behind and takes no entry.
	lagLimit = 5 * time.Second
	// oversizeLimit is the same for a log above its size limit, which is normal until the next snapshot is written.
	oversizeLimit = time.Minute
	// hearsayLimit is the same for a standby to which only other standbys cannot connect. They do not know whether it was
	// running, so they must have probed it again since it came back.
	hearsayLimit = 8 * time.Second
	// lastingMaster is how long a master must stay to end the wait for one. Otherwise failing elections would always look new.
	lastingMaster = 5 * time.Second
)

// serverWaits returns what this server waits for, and what it knows of the others. Records that name this
// server are part of the diagnosis even if it is not the master. All get their age here.
func (m *Model) serverWaits(s replica.Status) []*gulmv1.Wait {
	var out []*gulmv1.Wait
	switch disagreement := m.cfg.Master.Disagreement(); {
	case !s.Quorate:
		out = append(out, diagnosis.Fact{Kind: diagnosis.KindQuorum}.Wait())
	case disagreement != nil:
		out = append(out, diagnosis.Fact{Kind: diagnosis.KindStatesDiffer, Report: disagreement.String()}.Wait())
	case s.Leading && !m.cfg.Master.Serving():
		out = append(out, diagnosis.Fact{Kind: diagnosis.KindTakeover, Names: []string{s.Server}}.Wait())
	}
	out = append(out, waitForServers(s, time.Now())...)
	out = append(out, waitForSpace(s)...)
	out = append(out, m.slowness.waits(m.cfg.Replica.Latencies(), timing.LatencyLimit(m.cfg.Cluster().Expiry()))...)
	hearsay := map[*gulmv1.Wait]bool{}
	cutOff := map[string][]string{}
	for _, p := range s.Peers {
		cutOff[p.Name] = m.cfg.Replica.CutOff(p.Name)
	}
	m.steadiness.note(s, cutOff)
	// The server that most others cannot reach comes first. It is probably at fault, also for the connections that it cannot open.
	// In a tie that is the master, since it lacks the reports of the servers that cannot connect to it at all.
	blame := func(p replica.PeerStatus) int {
		if p.Self {
			return 2*len(cutOff[p.Name]) + 1
		}
		return 2 * len(cutOff[p.Name])
	}
	byBlame := func(a, b replica.PeerStatus) int { return blame(b) - blame(a) }
	for _, p := range slices.SortedStableFunc(slices.Values(s.Peers), byBlame) {
		if from := cutOff[p.Name]; len(from) > 0 {
			w := diagnosis.Fact{Kind: diagnosis.KindClientPort, Server: p.Name, Names: from}.Wait()
			hearsay[w] = !p.Self && !slices.Contains(from, s.Server)
			out = append(out, w)
		}
	}
	for _, wait := range s.Waits {
		w := diagnosis.Fact{Kind: diagnosis.KindEmptyDirectory, Server: s.Server, Report: wait.Text}.Wait()
		if wait.Awaited != "" {
			w.Step, w.StepServer = diagnosis.StepAnswer, wait.Awaited
		}
		out = append(out, w)
	}
	for _, text := range s.BrokenPaths {
		out = append(out, diagnosis.Fact{Kind: diagnosis.KindPathDown, Server: s.Server, Report: text}.Wait())
	}
	out = append(out, m.cfg.Master.ServerChanges()...)
	out = append(out, m.waitForMoves()...)
	out = append(out, m.rejections.waits(s.Server)...)
	for _, q := range m.cfg.LogQueues {
		if warning := q.Warning(); warning != "" {
			out = append(out, diagnosis.Fact{Kind: diagnosis.KindLogDropped, Server: s.Server, Report: warning}.Wait())
		}
	}
	if m.cfg.Faults != nil {
		for _, fault := range m.cfg.Faults() {
			out = append(out, diagnosis.Fact{Kind: diagnosis.KindServerSettings, Server: s.Server, Report: Printable(fault)}.Wait())
		}
	}
	m.history.setAges(out)
	m.history.ageOutage(out)
	m.cfg.Machine.View(func(st *state.State) {
		if st.Term() < s.Term { // a leader that has not taken over ends no outage
			m.history.prolongOutage()
		} else if s.Quorate {
			m.outages.noteMaster(st.Term())
		}
	})
	out = slices.DeleteFunc(out, func(w *gulmv1.Wait) bool { return hearsay[w] && w.GetAgeMs() < hearsayLimit.Milliseconds() })

	logSize, logLimit := m.cfg.Replica.LogSize()
	return append(out, m.history.stalls(s, logSize, logLimit)...)
}

// WatchWaits notes when the waits of this server begin and end, so that their ages are right, until ctx ends.
func (m *Model) WatchWaits(ctx context.Context) {
	for timing.SleepToPoll(ctx, watchPeriod) {
		m.serverWaits(m.cfg.Replica.Status())
	}
}

// waitHistory remembers what a single look at the server cannot tell. The zero value is ready.
type waitHistory struct {
	mu sync.Mutex
	// began is when each of the present waits was first seen, by kind and server.
	began map[[2]string]time.Time
	// standing has the numbers that should have moved at the last look, and since when they have not.
	standing map[standstill]time.Time
	// outageBegan and outageSeen are the first and the last sight of the newest time without a lasting master.
	outageBegan, outageSeen time.Time
}

// ageOutage gives a wait for a master the time since the last one that has lasted.
func (h *waitHistory) ageOutage(present []*gulmv1.Wait) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range present {
		if kind := diagnosis.Kind(w.GetKind()); kind != diagnosis.KindQuorum && kind != diagnosis.KindTakeover {
			continue
		}
		if time.Since(h.outageSeen) > lastingMaster {
			h.outageBegan = time.Now()
		}
		h.outageSeen = time.Now()
		w.AgeMs = max(w.GetAgeMs(), time.Since(h.outageBegan).Milliseconds())
	}
}

// prolongOutage keeps the present time without a lasting master from ending. It begins none.
func (h *waitHistory) prolongOutage() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.outageSeen) <= lastingMaster {
		h.outageSeen = time.Now()
	}
}

// setAges gives the present waits their ages, and forgets those that have ended.
func (h *waitHistory) setAges(present []*gulmv1.Wait) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now, began := time.Now(), map[[2]string]time.Time{}
	for _, w := range present {
		key := [2]string{w.GetKind(), w.GetServer()}
		since, known := h.began[key]
		if !known {
			since = now
		}
		began[key], w.AgeMs = since, now.Sub(since).Milliseconds()
	}
	h.began = began
}

// standstill is a number of a server that should move, with its value.
type standstill struct {
	kind   diagnosis.Kind
	server string
	value  uint64
}

// stalls returns the records of what is normal for a moment, but has lasted: commands in flight with none applied,
// a standby that answers and takes no entries, and a log above its size limit.
func (h *waitHistory) stalls(s replica.Status, logSize, logLimit uint64) (out []*gulmv1.Wait) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now, standing := time.Now(), map[standstill]time.Time{}
	note := func(f diagnosis.Fact, value uint64, limit time.Duration) {
		x := standstill{f.Kind, f.Server, value}
		since, known := h.standing[x]
		if !known {
			since = now
		}
		standing[x], f.Age = since, now.Sub(since)
		if f.Age >= limit {
			out = append(out, f.Wait())
		}
	}
	if s.Leading && s.InFlight > 0 {
		note(diagnosis.Fact{Kind: diagnosis.KindCommitStalled, Names: []string{s.Server}, Count: uint64(s.InFlight)}, s.AppliedIndex, commitLimit)
	}
	for _, p := range s.Peers {
		answers := p.LastContact >= 0 && p.LastContact < master.ContactLimit
		if s.Leading && !p.Self && p.Voter && answers && p.MatchIndex < s.CommitIndex && !p.Doubtful && !p.Space.Full() {
			note(diagnosis.Fact{Kind: diagnosis.KindLagging, Server: p.Name, Count: p.MatchIndex, Limit: s.CommitIndex}, p.MatchIndex, lagLimit)
		}
	}
	if logSize > logLimit {
		note(diagnosis.Fact{Kind: diagnosis.KindLogSize, Server: s.Server, Count: logSize, Limit: logLimit}, 0, oversizeLimit)
	}
	h.standing = standing
	return out
}

// sinceMillis returns the time since a stamp of the state, 0 for none.
func sinceMillis(stamp int64) time.Duration {
	if stamp == 0 {
		return 0
	}
	return time.Since(time.UnixMilli(stamp))
}

// waitForMoves reports, on the master, the servers that have not answered at their configured addresses.
func (m *Model) waitForMoves() (out []*gulmv1.Wait) {
	moving := m.cfg.Replica.Moving()
	if len(moving) == 0 || !m.cfg.Master.Serving() {
		return nil
	}
	for _, s := range m.cfg.Cluster().Servers() {
		if address, _ := m.cfg.Addresses.Core(s); address != s.CoreAddr {
			out = append(out, diagnosis.Fact{Kind: diagnosis.KindServerAddress, Server: s.Name, Address: address, Configured: s.CoreAddr}.Wait())
		} else if slices.Contains(moving, replica.Peer{Name: s.Name, RaftAddr: s.RaftAddr}) {
			f := diagnosis.Fact{Kind: diagnosis.KindServerChange, Cause: diagnosis.ServerToMove, Step: diagnosis.StepMove, StepServer: s.Name, Configured: s.RaftAddr}
			out = append(out, f.Wait())
		}
	}
	return out
}
