package heartbeat

import (
	"context"
	"sync"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state/member"
)

// Beats records when each session was last heard of, and the heartbeats that wait for
// an acknowledgement.
type Beats struct {
	// wake has an element when something waits for a confirmation that this server is the master. gathered
	// fires at the next multiple of ackPause since began when a heartbeat waits for others.
	wake     chan struct{}
	gathered *time.Timer
	ackPause time.Duration
	began    time.Time

	// stallLimit is how long this server may have stood still before it distrusts the
	// silences that it measured.
	stallLimit time.Duration

	mu       sync.Mutex
	contacts map[uint64]*contact
	// machines has the sessions by node, and servers those of lock servers, as of the last look at the state.
	machines map[string]*siblings
	servers  []member.Session
	pending  map[uint64]Beat // newest heartbeat to be acknowledged, by session
	// refused has the nodes that are refused after possible log loss. None of their sessions is acknowledged, whenever it has logged in.
	refused map[string]bool
	// gathering: gathered will fire.
	gathering bool
	// confirming are closed after the next confirmation that this server is the master.
	confirming []chan struct{}
	// pulse is when this server last showed that its own goroutines run in time.
	pulse time.Time
	// ran is how much time passed until pulse, without the stalls.
	ran time.Duration
	// steadySince is when this server began, or last stood still.
	steadySince time.Time
}

// Beat is a heartbeat that waits for its acknowledgement.
type Beat struct {
	Number uint64
	At     time.Time // when it arrived
	Node   string
}

// contact is what this server knows of a session's signs of life.
type contact struct {
	session uint64
	// measured: Measure has run since this record was made.
	measured bool
	// asked: the session was asked for a heartbeat, and has sent none since.
	asked bool
	// message is when a message of the session last arrived, zero if none has in this term. Only this is evidence that
	// its machine ran.
	message time.Time
	// timer is from when its silence counts towards the expiry time. It is restarted for many reasons,
	// and is never before message or known.
	timer time.Time
	// known is when this term learned of the session.
	known time.Time
	// queued counts the calls of the session that wait for this server. Its stream is
	// not read meanwhile, so its silence proves nothing.
	queued int
	// acknowledged: a heartbeat was acknowledged on the session's present stream.
	acknowledged bool
	// acksStopped: the session's node is being expired.
	acksStopped bool
	// expiring: that is for the silence of this session. Never set without acksStopped.
	expiring bool
	// ended: the session can never continue, so nothing resumes its acknowledgements.
	ended bool
	// failsNode: the session's silence fails its node, and does not only end the session.
	failsNode bool
	// forwardedBy is the lock server that forwards the session's stream, "" for none.
	forwardedBy string
	// spared: the session was given time to come by another way, and has not been heard of since.
	spared bool
}

// restartTimer lets the session's silence count from the given time at the earliest.
func (c *contact) restartTimer(at time.Time) { c.timer = timing.Later(c.timer, at) }

// timerAt returns timer, which does not run while the session waits for this server.
func (c *contact) timerAt(now time.Time) time.Time {
	if c.queued > 0 {
		return now
	}
	return c.timer
}

// New returns the beats of a term with this heartbeat rate.
func New(rate time.Duration) *Beats {
	b := newBeats(timing.StallLimit(rate))
	b.ackPause = timing.AckPause(rate)
	return b
}

// AwaitWork waits until something needs a confirmation, and reports false if ctx ends first.
func (b *Beats) AwaitWork(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-b.wake:
	case <-b.gathered.C:
	}
	return true
}

func newBeats(stallLimit time.Duration) *Beats {
	b := &Beats{
		wake: make(chan struct{}, 1), gathered: time.NewTimer(time.Hour), stallLimit: stallLimit, ackPause: timing.AckPause(time.Hour), began: time.Now(),
		contacts: map[uint64]*contact{}, machines: map[string]*siblings{}, pending: map[uint64]Beat{}, refused: map[string]bool{},
		pulse: time.Now(), steadySince: time.Now(),
	}
	b.gathered.Stop()
	return b
}

// contact returns the session's record; the timer of an unknown session starts
// now. The caller holds mu.
func (b *Beats) contact(session uint64) *contact {
	c := b.contacts[session]
	if c == nil {
		now := time.Now()
		c = &contact{session: session, timer: now, known: now}
		b.contacts[session] = c
	}
	return c
}

// Received records a sign of life of a node's session, and returns how long it was silent before. If it is a
// heartbeat, with a number other than 0, it is acknowledged later.
func (b *Beats) Received(node string, session, number uint64) (silent time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	c := b.contact(session)
	silent = now.Sub(c.timer)
	c.timer, c.message, c.spared = now, now, false
	m := b.machine(node)
	m.noteArrival(now)
	m.excuseServer(c, now) // not only at the next look, which may follow the acknowledgement
	if number == 0 {
		return silent
	}

	if number > b.pending[session].Number {
		b.pending[session] = Beat{number, now, node}
	}
	switch {
	case !c.acknowledged, c.asked: // a login waits for it, or a node that was cut off and whose locks are in doubt soon
		c.asked = false
		timing.WakeUp(b.wake)
	case !b.gathering:
		b.gathering = true
		b.gathered.Reset(b.ackPause - now.Sub(b.began)%b.ackPause)
	}
	return silent
}

// RecordContact records an answer of a lock server that arrived at the given time.
func (b *Beats) RecordContact(node string, session uint64, at time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := b.contact(session)
	c.message = timing.Later(c.message, at)
	c.restartTimer(at.Add(timing.ServerSlack))
	b.machine(node).noteArrival(at)
}

// IsHeard reports whether a session has given a sign of life to this master.
func (b *Beats) IsHeard(session uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := b.contacts[session]
	return c != nil && !c.message.IsZero()
}

// EnterQueue says that a session waits for this server, until LeaveQueue.
func (b *Beats) EnterQueue(session uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.contact(session).queued++
}

// LeaveQueue ends the wait that EnterQueue began, and restarts the timer of the session.
func (b *Beats) LeaveQueue(session uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := b.contact(session)
	c.queued = max(0, c.queued-1) // the record may be younger than the call
	c.timer = time.Now()
}

// LastHeard returns since when no message of a session has arrived, as far as this term knows; false if the session is unknown.
func (b *Beats) LastHeard(session uint64) (time.Time, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c := b.contacts[session]; c != nil {
		return timing.Later(c.message, c.known), true
	}
	return time.Time{}, false
}

// LastMessage returns when a message of any of the given sessions last came.
func (b *Beats) LastMessage(sessions []member.Session) (at time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, x := range sessions {
		if c := b.contacts[x.Number]; c != nil && c.message.After(at) {
			at = c.message
		}
	}
	return at
}

// RecordPulse shows that this server's own goroutines run. After a stall longer than
// stallLimit every session counts as heard of just now, since what looks like silence
// may have been the stall. It returns how long the stall was, 0 if there was none.
func (b *Beats) RecordPulse() (stall time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	gap := now.Sub(b.pulse)
	b.pulse = now
	if gap <= b.stallLimit {
		b.ran += gap
		return 0
	}

	b.restartTimers(now)
	b.steadySince = now
	return gap
}

// RestartTimers lets every session count as heard of just now. It is for a master that rejects their heartbeats.
func (b *Beats) RestartTimers() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.restartTimers(time.Now())
}

// restartTimers is called with mu held.
func (b *Beats) restartTimers(now time.Time) {
	for _, c := range b.contacts {
		c.restartTimer(now)
	}
}

// SteadyFor returns for how long this server has served without standing still.
func (b *Beats) SteadyFor() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Since(b.steadySince)
}

// StopAcks stops the acknowledgement of heartbeats for all the given sessions, which
// are those of one node, if session was silent for longer than limit. It returns false
// and changes nothing if it was not, or if this server cannot trust its own time.
func (b *Beats) StopAcks(session uint64, limit time.Duration, all []uint64) bool {
	return b.stopAcks([]uint64{session}, limit, all)
}

// StopAcksOfSilent is StopAcks if every one of the sessions was silent.
func (b *Beats) StopAcksOfSilent(limit time.Duration, all []uint64) bool {
	return b.stopAcks(all, limit, all)
}

func (b *Beats) stopAcks(silent []uint64, limit time.Duration, all []uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	stalled := now.Sub(b.pulse) > b.stallLimit
	for _, session := range silent {
		if c := b.contact(session); stalled || c.queued > 0 || now.Sub(c.timer) <= limit {
			return false
		}
	}
	for _, session := range silent {
		b.contact(session).expiring = true
	}
	b.setAcksStopped(all, true)
	return true
}

// ForceStopAcks stops the acknowledgement of heartbeats unconditionally.
func (b *Beats) ForceStopAcks(all []uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.setAcksStopped(all, true)
}

// ResumeAcks undoes StopAcks and ForceStopAcks: the node is not expired.
func (b *Beats) ResumeAcks(all []uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.setAcksStopped(all, false)
}

// Refuse stops the acknowledgement of a node's heartbeats until EndRefusal. ResumeAcks does not end that.
func (b *Beats) Refuse(node string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refused[node] = true
}

// EndRefusal undoes Refuse, but not StopAcks.
func (b *Beats) EndRefusal(node string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.refused, node)
}

// EndAcks stops the acknowledgement of a session's heartbeats for the rest of the term.
func (b *Beats) EndAcks(session uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.contact(session).ended = true
}

// setAcksStopped changes the given sessions. The caller holds mu.
func (b *Beats) setAcksStopped(all []uint64, stopped bool) {
	for _, s := range all {
		c := b.contact(s)
		c.acksStopped, c.expiring = stopped, c.expiring && stopped
	}
}

// Measure takes over the sessions that a look at the state has found, and sets how long each was silent, without those that
// wait for this server. All others are forgotten, unless they may be younger than the look. Until now the silence of a session that did not fail its node before did not delay
// the acknowledgements of the node's other sessions. If it has been silent for longer than slack, which would have delayed them, it
// counts as heard of just now.
func (b *Beats) Measure(sessions []Watched, slack time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	contacts := make(map[uint64]*contact, len(sessions))
	before := b.machines
	b.machines, b.servers = make(map[string]*siblings, len(before)), nil
	for i := range sessions {
		x := &sessions[i]
		c := b.contact(x.Number)
		contacts[x.Number] = c
		m := b.machine(x.Node)
		m.contacts, m.heard = append(m.contacts, c), before[x.Node] != nil && before[x.Node].heard
		if x.Flags.Has(member.Server) {
			b.servers, m.server = append(b.servers, *x.Session), c
		}

		if !x.Alone && !c.failsNode && now.Sub(c.timer) > slack {
			c.timer = now
		}
		c.failsNode = !x.Alone
	}
	for session, c := range b.contacts {
		if !c.measured { // it may have logged in after this look, but not after the next
			contacts[session], c.measured = c, true
		}
	}
	b.contacts = contacts
	for _, x := range b.servers {
		m := b.machine(x.Node)
		for _, c := range m.contacts {
			m.excuseServer(c, now)
		}
	}
	for i := range sessions {
		sessions[i].Silent = now.Sub(contacts[sessions[i].Number].timerAt(now))
	}
	if len(b.pending) > 0 {
		timing.WakeUp(b.wake) // they may have waited for a session that has ended
	}
}

// ServerSessions returns the sessions of lock servers.
func (b *Beats) ServerSessions() []member.Session {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.servers
}

// AwaitConfirmation returns a channel that is closed when a majority has confirmed,
// after this call, that this server is the master.
func (b *Beats) AwaitConfirmation() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	confirmed := make(chan struct{})
	b.confirming = append(b.confirming, confirmed)
	timing.WakeUp(b.wake)
	return confirmed
}

// TakePending returns the heartbeats to be acknowledged and the channels to be closed
// after the next confirmation, and forgets both.
func (b *Beats) TakePending() (map[uint64]Beat, []chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	pending, confirming := b.pending, b.confirming
	b.pending, b.confirming, b.gathering = map[uint64]Beat{}, nil, false
	b.gathered.Stop()
	return pending, confirming
}

// AcknowledgeSafe calls acknowledge for those of the pending heartbeats, by session, that their nodes may rely upon. A
// node may not while it is being expired. Nor may it if one of its other
// sessions had been silent for longer than slack when the heartbeat arrived: that
// silence may expire the node, and every session has to know before. The heartbeat then
// stays pending until the next one arrives, from any session, or the next look at the state.
func (b *Beats) AcknowledgeSafe(pending map[uint64]Beat, slack time.Duration, acknowledge func(session, number uint64)) {
	b.mu.Lock() // held while acknowledge runs, so that StopAcks cannot come between
	defer b.mu.Unlock()
	now := time.Now()
	for session, p := range pending {
		c := b.contact(session)
		if c.acksStopped || c.ended || b.refused[p.Node] {
			continue
		}
		if b.machine(p.Node).mayFail(p.At.Add(-slack), now) {
			if p.Number > b.pending[session].Number {
				b.pending[session] = p
			}
			continue
		}
		c.acknowledged = true
		acknowledge(session, p.Number)
	}
}

// Watched is a session that has to give signs of life.
type Watched struct {
	*member.Session
	// Alone: while its machine is heard, its silence ends only the session itself. That must not be earlier than lease, the longest one of its
	// locks, which are released then.
	Alone bool
	Lease time.Duration
	// Seen is the log index of the last command in which it took part.
	Seen uint64
	// Allowed is how long it may be Silent, and silent how long it was; 0 if it waits for this server.
	Allowed, Silent time.Duration
}

// Late reports whether the session was silent for longer than it may be.
func (w *Watched) Late() bool { return w.Silent > w.Allowed }
