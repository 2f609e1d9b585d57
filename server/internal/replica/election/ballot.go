package election

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

// ballots decide which elections of this server raft may win. raft counts single grants
// up to a majority; where doubtful servers vote, it takes all answers together to know
// whether a majority is enough. So raft gets a grant only when its ballot is won.
type ballots struct {
	cfg      Config
	standing *Standing
	pace     *Pace
	voters   func() int // 0 while raft starts

	mu      sync.Mutex
	open    map[any]*ballot // by raft's request, which all calls of one election share
	plan    plan            // of the newest pre-vote that was won
	won     plan            // of the newest election that was won, other than normal ones
	jump    jump
	awaited []string // the servers that the last election had to wait for
	until   time.Time
	planned time.Time // when plan, awaited and until were set

	interregnum interregnum // see inInterregnum
}

// plan is how an election can be won.
type plan struct {
	term     uint64
	kind     electionKind
	granters map[string]storage.StartID // those that have granted the pre-vote, unless kind is electNormal
	absent   []string                   // all others: they have not answered, or have refused
}

// jump is a term above all that may have been won with votes that are forgotten. It
// stands as long as the servers that were present are not started again.
type jump struct {
	term    uint64
	present map[string]storage.StartID
}

// ballot gathers the answers to one request for votes.
type ballot struct {
	ballots   *ballots
	pre       bool // a pre-vote, which finds out how the election can be won
	candidate answerNote
	others    []string
	voters    int

	mu      sync.Mutex
	calls   int
	answers map[string]vote
	gone    map[string]bool // could not be reached
	decided chan struct{}
	won     bool
	plan    plan
	jump    uint64 // raft must go on in this term first
	round   int    // its number among interregnum.rounds, 0 if it is not counted
}

// vote is one server's answer.
type vote struct {
	granted bool
	note    answerNote
}

func newBallots(cfg Config, s *Standing, voters func() int) *ballots {
	return &ballots{cfg: cfg, standing: s, voters: voters, pace: newPace(cfg), open: map[any]*ballot{}}
}

// preVote returns the ballot of a pre-vote. others and voters are the servers to be
// asked and the number of all that have a vote.
func (s *ballots) preVote(args *raft.RequestPreVoteRequest, others []Peer, voters int) *ballot {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.join(args, plan{term: args.Term}, true, others, voters)
}

// vote returns the ballot of an election, which follows the plan of its pre-vote. A
// hand-over has no pre-vote and is an election like any other.
func (s *ballots) vote(args *raft.RequestVoteRequest, others []Peer, voters int) *ballot {
	s.standing.setStall(nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	p := plan{term: args.Term}
	if s.plan.term == args.Term && !args.LeadershipTransfer {
		p = s.plan
	}
	return s.join(args, p, false, others, voters)
}

// join returns the ballot of one of raft's requests. The caller holds mu.
func (s *ballots) join(request any, p plan, pre bool, others []Peer, voters int) *ballot {
	b := s.open[request]
	if b == nil {
		b = &ballot{
			ballots: s, pre: pre, plan: p, candidate: s.standing.answer(p.term, nil), voters: voters,
			answers: map[string]vote{}, gone: map[string]bool{}, decided: make(chan struct{}),
		}
		for _, o := range others {
			b.others = append(b.others, o.Name)
		}
		s.open[request] = b
		time.AfterFunc(max(s.cfg.ElectionTimeout/2, s.pace.Allowed()/2, s.pace.ForVotes())+s.pace.RoundTrips(FirstRequest), b.expire)
		if len(p.granters) > 0 {
			time.AfterFunc(max(s.cfg.ElectionTimeout, s.pace.forOwnVote())+s.pace.RoundTrips(1), b.noteLate)
		}
	}

	if b.calls++; b.calls >= len(b.others) {
		delete(s.open, request)
	}
	return b
}

// miss records that a server could not be reached.
func (b *ballot) miss(server string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.gone[server] = true
	b.count(false)
}

// expire ends the ballot: servers that have not answered are absent.
func (b *ballot) expire() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count(true)
}

// answer records a server's answer and returns whether raft may count it as granted. It
// waits until that is known.
func (b *ballot) answer(server string, n answerNote, granted bool, stop <-chan struct{}) bool {
	b.mu.Lock()
	b.answers[server] = vote{granted, n}
	b.count(false)
	b.mu.Unlock()
	if !granted {
		return false
	}

	select {
	case <-b.decided:
	case <-stop:
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.won && (n.Trusted || b.plan.kind != electNormal)
}

// takeJump returns the term in which raft must go on, to one caller, or 0.
func (b *ballot) takeJump() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	term := b.jump
	b.jump = 0
	return term
}

// count decides the ballot as soon as it can be decided. The caller holds mu.
func (b *ballot) count(last bool) {
	select {
	case <-b.decided:
		return
	default:
	}

	last = last || len(b.answers)+len(b.gone) >= len(b.others)
	if b.voters == 0 { // raft is still starting
		close(b.decided)
		return
	}
	decide := b.countVote
	if b.pre {
		decide = b.countPreVote
	}
	if won, done := decide(last); won || done {
		b.won = won
		close(b.decided)
	}
}

// trustedGrants is the number of trusted servers that agree, without this one.
func (b *ballot) trustedGrants() int {
	n := 0
	for _, v := range b.answers {
		if v.granted && v.note.Trusted {
			n++
		}
	}
	return n
}

// majority reports whether this server is trusted and a majority of trusted ones agrees.
func (b *ballot) majority() bool {
	return b.candidate.Trusted && 1+b.trustedGrants() > b.voters/2
}

// knowServers reports whether a majority agrees whose disks have not forgotten who has a vote. Each later
// list of servers has reached one of them, so the most complete log has the newest. With others, an old
// disk and a server that was away could elect a master beside the one that serves.
func (b *ballot) knowServers() bool {
	n := 0
	if !b.candidate.Unproven {
		n++
	}
	for _, v := range b.answers {
		if v.granted && !v.note.Unproven {
			n++
		}
	}
	return n > b.voters/2
}

// countVote decides an election. Without a plan it needs trusted voters only. Otherwise only servers count that have granted
// the pre-vote and have not been started again since. A doubt names the absent servers, so it needs all of those.
func (b *ballot) countVote(last bool) (won, done bool) {
	if b.plan.kind == electNormal {
		return b.majority(), last
	}
	voted := 0
	for name, start := range b.plan.granters {
		if v := b.answers[name]; v.granted && v.note.StartID == start {
			voted++
		}
	}
	enough := b.plan.kind == electComplete && b.keepsAll(len(b.others)-voted) && b.knowServers()
	if !enough && voted < len(b.plan.granters) {
		return false, last
	}
	b.ballots.setWon(b.plan)
	return true, true
}

// prefersComplete reports whether a pre-vote follows a stall, and a doubtful server has granted it or still may. An ordinary
// election would leave that server out again. It and a trusted majority are always enough for a complete one.
func (b *ballot) prefersComplete(last bool) bool {
	stalled, hasDoubtful := b.candidate.Stalled, false
	for _, v := range b.answers {
		stalled = stalled || v.note.Stalled
		hasDoubtful = hasDoubtful || v.granted && !v.note.Trusted
	}
	if stalled && b.round == 0 {
		b.round = b.ballots.nextRound()
	}
	return stalled && b.round <= stallRounds && (hasDoubtful || !last)
}

// countPreVote finds out how the election can be won.
func (b *ballot) countPreVote(last bool) (won, done bool) {
	if b.majority() && !b.prefersComplete(last) {
		b.ballots.setPlan(b.plan, nil, time.Time{})
		return true, true
	}
	if !b.leaveOutLate(last) && !last {
		return false, false
	}
	// A ballot that has waited for a silent server may end after the election. Its jump would depose the winner.
	if b.ballots.standing.Term() != b.candidate.Term {
		return false, true
	}

	refused := false
	b.plan.granters = map[string]storage.StartID{}
	for _, name := range b.others {
		v, answered := b.answers[name]
		if v.granted {
			b.plan.granters[name] = v.note.StartID
			continue
		}
		b.plan.absent = append(b.plan.absent, name)
		refused = refused || answered
	}

	s := b.ballots
	if !b.knowServers() && (len(b.plan.absent) > 0 || b.voters <= 2) { // one disk may have forgotten, not two
		s.setPlan(plan{}, b.plan.absent, time.Time{})
		return false, true
	}

	// Nothing that an absent server does may restart this wait, or a half-broken one would be worse than a dead one.
	var wait time.Duration
	b.plan.kind = electComplete
	if !b.keepsAll(len(b.plan.absent)) {
		b.plan.kind, wait = electDoubt, b.untilExpired()
	}
	if refused && wait <= 0 { // until then the other one cannot use its head start either
		wait = s.giveWay()
	}
	if wait > 0 {
		s.setPlan(plan{}, b.plan.absent, time.Now().Add(wait))
		return false, true
	}

	if b.mayMissTerm() {
		if b.jump = s.needsJump(b); b.jump > 0 {
			return false, true
		}
	}
	s.setPlan(b.plan, nil, time.Time{})
	return true, true
}

// keepsAll reports whether two of the servers that agree are in every majority that can have committed an entry. At most
// one of them has forgotten it, and the candidate's log is as complete as that of the other.
func (b *ballot) keepsAll(absent int) bool {
	smallest := b.voters
	switch standing := b.ballots.standing; {
	case !standing.ServersCommitted.Load():
		smallest-- // another master may have continued with the list before, which differs by one server
	case !standing.ChangesWait.Load() && b.voters > 2: // of two, a server that forgets its own change is unproven
		smallest-- // a master may have committed entries by the next list, which only it knows
	}
	return absent < smallest/2
}

// mayMissTerm reports whether a term may have been won that none of the servers which vote remembers. Three of four
// keep all entries, but the fourth may have begun to remove one of them, and then needed a single vote.
func (b *ballot) mayMissTerm() bool {
	return b.plan.kind == electDoubt || b.voters > 2 && b.voters%2 == 0
}

// untilExpired returns how much longer nodes may trust an earlier master. Only then may another one know less than it
// did. For each heartbeat that it has acknowledged, it has needed one of the majority that agrees now.
func (b *ballot) untilExpired() time.Duration {
	silent := b.candidate.Silent
	for name := range b.plan.granters {
		silent = min(silent, b.answers[name].note.Silent)
	}
	return b.ballots.cfg.Expiry() - silent
}

// setPlan records how the next election can be won, if it can, and which servers it waits
// for.
func (s *ballots) setPlan(p plan, awaited []string, until time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.plan, s.awaited, s.until, s.planned = p, awaited, until, time.Now()
}

func (s *ballots) setWon(p plan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.won = p
}

// waiting returns the servers that the last election had to wait for, and until when. That ends with the next master.
func (s *ballots) waiting() ([]string, time.Time) {
	confirmed := s.standing.lastConfirmed()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.planned.Before(confirmed) {
		return nil, time.Time{}
	}
	return slices.Clone(s.awaited), s.until
}

// needsJump returns the term in which raft must go on before an election that may miss a term, or 0 if
// the ballot's term is high enough.
func (s *ballots) needsJump(b *ballot) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()

	// Terms after a jump need no further one while all remember how they voted in them.
	enough := s.jump.term > 0 && b.plan.term > s.jump.term
	known := b.plan.term - 1
	for name, start := range b.plan.granters {
		enough = enough && s.jump.present[name] == start
		known = max(known, b.answers[name].note.Term)
	}
	if enough {
		return 0
	}
	s.jump = jump{DoubtTerm(known), b.plan.granters}
	return s.jump.term
}

// begin replaces the no-op with which raft begins each term by the command that opens a
// doubt, if this server has won the term in doubt. An entry of its own might never be
// written: the next master would not know.
func (s *ballots) begin(l *raft.Log) {
	s.mu.Lock()
	won := s.won
	s.mu.Unlock()

	// A lone server votes for itself only, so there was no ballot.
	alone := s.voters() <= 1 && !s.standing.Trusted()
	if !alone && (won.term != l.Term || won.kind != electDoubt) {
		return
	}

	s.cfg.Log.Error("possible log loss: committed entries may be lost",
		slog.String("server", s.cfg.Server), slog.Uint64("term", l.Term), slog.Any("absent", won.absent))
	if s.cfg.DoubtCommand != nil {
		l.Type, l.Data = raft.LogCommand, storage.Seal(s.cfg.DoubtCommand(l.Term, won.absent))
	}
}

// DoubtJump is how far above all known terms a term won in doubt lies, at least: terms
// may have been won with votes that are forgotten.
const DoubtJump = 1000

// DoubtTerm returns the term from which one may be won in doubt. If an earlier term was won
// in doubt and is forgotten, the known terms lead to the same number again. So it is at
// least the time in milliseconds since the year 2000, which also is doubtJump more a second
// later. A clock that is wrong takes away this protection only.
func DoubtTerm(known uint64) uint64 {
	clock := time.Since(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).Milliseconds()
	return max(known+DoubtJump, uint64(max(clock, 0)))
}
