package election

import (
	"maps"
	"slices"
	"time"
)

// interregnum is what this server remembers of its candidacies since it last confirmed a master. It bounds each delay that another
// server can cause.
type interregnum struct {
	// began is the time of that confirmation.
	began time.Time
	// gaveWay is when this server began to give way to one that refuses it, zero before.
	gaveWay time.Time
	// rounds counts the pre-votes that have followed a stall.
	rounds int
	// late has the servers that have kept the newest vote waiting. It is replaced, never changed.
	late map[string]bool
}

// inInterregnum calls f with the present one.
func (s *ballots) inInterregnum(f func(*interregnum)) {
	confirmed := s.standing.lastConfirmed()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.interregnum.began.Before(confirmed) {
		s.interregnum = interregnum{began: confirmed}
	}
	f(&s.interregnum)
}

// stallRounds is how many pre-votes of a candidate may delay a trusted majority between two masters. The first one may end in
// a jump. Without a limit, a doubtful server that grants pre-votes but cannot vote would prevent every election.
const stallRounds = 2

func (s *ballots) nextRound() (round int) {
	s.inInterregnum(func(i *interregnum) {
		i.rounds++
		round = i.rounds
	})
	return round
}

// headStart is for how many election timeouts a candidate gives way. Another server stands within two.
const headStart = 3

// giveWay returns how much longer this server leaves the election to one that has refused it, and may have a longer log.
// That one may be unable to open connections, so it gets one head start between two masters.
func (s *ballots) giveWay() time.Duration {
	var given time.Duration
	s.inInterregnum(func(i *interregnum) {
		if i.gaveWay.IsZero() {
			i.gaveWay = time.Now()
		}
		given = time.Since(i.gaveWay)
	})
	return headStart*max(s.cfg.ElectionTimeout, s.pace.Allowed()) + s.pace.Succession() - given
}

// noteLate records whose vote is still missing. The other voters may stand themselves by now.
func (b *ballot) noteLate() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ballots.inInterregnum(func(i *interregnum) {
		late := map[string]bool{}
		for _, name := range b.others {
			if _, hasGranted := b.plan.granters[name]; (hasGranted || i.late[name]) && b.isAwaited(name) { // others may only be off
				late[name] = true
			}
		}
		i.late = late
	})
}

// isAwaited reports whether a server may still answer. The caller holds mu.
func (b *ballot) isAwaited(server string) bool {
	_, answered := b.answers[server]
	return !answered && !b.gone[server]
}

// leaveOutLate takes the late servers for absent, if all others have answered or last is set, and can elect without them. Otherwise
// a slow disk would be worse than a dead one: each election would wait for its vote until the next had begun. It reports whether
// it has done so. The caller holds mu.
func (b *ballot) leaveOutLate(last bool) bool {
	var late map[string]bool
	b.ballots.inInterregnum(func(i *interregnum) { late = i.late })
	isMissed := func(name string) bool { return !last && !late[name] && b.isAwaited(name) }
	if len(late) == 0 || b.majority() || slices.ContainsFunc(b.others, isMissed) {
		return false
	}
	all := maps.Clone(b.answers)
	maps.DeleteFunc(b.answers, func(name string, v vote) bool { return v.granted && late[name] })
	if !b.knowServers() {
		b.answers = all
		return false
	}
	return true
}
