package noded

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/proto/timing"
)

// These checks hold a node to what must follow from its silence, and to what must not.

// silences is what checkSilence has seen of a boot. The machine's mu guards it.
type silences struct {
	session uint64
	// longAt is when the silence was last long enough for a kill, or the session was new.
	longAt time.Time
	// brokenAt is when it was last longer than half the expiry time.
	brokenAt time.Time
}

// sampleSilence returns the present one, and whether it is known.
func (w *room) sampleSilence(m *machine) (time.Duration, bool) {
	session, lasts, known := daemonKernel{machine: m}.Silence(m.runDir)
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &m.silence
	isNew := !known || session != s.session
	if s.session = session; isNew || lasts > w.lease*3/5 {
		s.longAt = time.Now()
	}
	if isNew || lasts > w.expiry()/2 {
		s.brokenAt = time.Now()
	}
	return lasts, known
}

// noteSignal is called when a node daemon signals a process. It fails the test unless nodes.md has a reason for that.
func (w *room) noteSignal(m *machine, p *simulated, signal unix.Signal) {
	w.sampleSilence(m)
	m.mu.Lock()
	if pid := p.descriptorOf.PID; m.kills[pid].IsZero() {
		m.kills[pid] = time.Now()
	}
	owner, longAt, isDamaged := p.descriptorOf, m.silence.longAt, len(m.damaged) > 0
	m.mu.Unlock()
	if isClosed(m.shutdown) || owner.isOrderedToEnd.Load() {
		return
	}
	if !w.harm.possible.Load() {
		w.stuck("%s is killed after a fault that must be harmless", p.host.Name())
	}
	for _, u := range w.appsThat(func(u *app) bool { return u.simulated == owner && u.lock.name != callerLock && !isDamaged }) {
		switch {
		case u.isScript.Load(): // like a command, it is killed whenever its node's session ends
		case !u.leased && u.lock.space != longSpace:
			w.stuck("%s gets %v, although it has no lease", u.name, signal)
		case longAt.Before(u.began) && m.stops.Load() == 0:
			w.stuck("%s gets %v, although its node has not been silent for long", u.name, signal)
		}
		u.signalledAt.CompareAndSwap(nil, new(time.Now()))
	}
}

// daemonDefects leave a machine without a node daemon for some time.
var daemonDefects = []string{"daemon keeps crashing", "daemon down", "settings file faulty", "system calls fail"}

func (w *room) checkSilence() {
	for _, name := range w.nodes {
		m := w.live(name)
		if m == nil {
			continue
		}
		lasts, known := w.sampleSilence(m)
		for _, u := range w.appsThat(func(u *app) bool { return u.machine == m && known && !u.direct.Load() }) {
			w.checkKill(u, lasts)
			if l := u.held.Load(); l != nil && u.lock.space == fencedSpace && !isClosed(u.ended) && u.node.Err() == nil {
				w.checkContext(u, l, lasts)
				w.checkFeeding(m, lasts)
			}
		}
	}
}

// checkKill fails the test if an application outlives its lease or its grace period. A second writer would show the first only if
// a master ran and another machine waited for that lock.
func (w *room) checkKill(u *app, silence time.Duration) {
	if !u.awaitsKill.Load() {
		return
	}
	limit, grace := w.lease, w.lease/5
	if u.inFunction.Load() {
		term, kill := timing.FunctionDeadlines(w.lease, w.longestExpiry())
		limit, grace = max(limit, kill+time.Second/2), kill-term
	}
	if isClosed(u.ended) { // only a search finds its child, which the margin covers
		limit += timing.LeaseMargin
	}
	if silence > limit {
		w.stuck("%s still runs, %v after the last heartbeat of its node", u.name, silence)
	}
	grace += w.layout.searchTime + 2*time.Second
	if at := u.signalledAt.Load(); at != nil && time.Since(*at) > grace {
		w.stuck("%s still runs, %v after its first signal", u.name, time.Since(*at))
	}
}

// checkContext fails the test unless the context of a lock ends with a silence, and a new one follows when that is over.
func (w *room) checkContext(u *app, l *client.Lock, silence time.Duration) {
	if u.context != nil && u.context.Err() == nil && silence > w.longestExpiry() {
		w.stuck("the context of %s outlasts a silence of %v", u.name, silence)
	}
	s := locked(&u.machine.mu, func() silences { return u.machine.silence })
	if time.Since(s.brokenAt) > w.expiry() && s.session == u.session {
		if u.context = l.Context(); errors.Is(context.Cause(u.context), client.ErrLost) {
			w.stuck("the lock of %s stays lost, although its node is heard: %v", u.name, l.Valid())
		}
	}
}

// checkFeeding fails the test if a machine with a lock that needs a fence feeds its watchdog after its expiry time.
func (w *room) checkFeeding(m *machine, silence time.Duration) {
	if m.dog == nil || silence < w.longestExpiry()+time.Second {
		return
	}
	fedAt := locked(&m.dog.mu, func() time.Time { return m.dog.fedAt })
	if (fedAt.IsZero() || time.Since(fedAt) < 500*ms) && !w.isExcused(m.name, lateReset) {
		w.stuck("the watchdog of %s is fed or disarmed after a silence of %v", m.name, silence)
	}
}

// appliedIndex returns that of the master, 0 without one.
func (w *room) appliedIndex() uint64 {
	if master := w.cluster.Server(w.cluster.Master()); master != nil {
		return master.Status().AppliedIndex
	}
	return 0
}

// checkPosition fails the test if an application has a grant that its machine would not report after a loss. before is the
// index at the time of its request.
func (w *room) checkPosition(u *app, before uint64) {
	m := u.machine
	_, index := nodelogin.LogPosition(m.runDir, "sim", m.name, *m.bootID.Load())
	if index <= before && !w.power.wasLost(u.began, time.Now()) && m.ctx.Err() == nil {
		w.stuck("%s has a grant after index %d, and its machine has recorded %d", u.name, before, index)
	}
}

// runCronJob runs a job with a lock of its own and a short wait. Only the lack of a lock service may prevent that.
func (w *room) runCronJob(u *app) {
	wait, began, incarnation := oneOf(u.rnd, 0, 2*time.Second), time.Now(), u.machine.incarnation.Load()
	ran := false
	err := client.RunLocked(u.ask, u.name, func(context.Context) error {
		ran = true
		return nil
	}, u.runOptions(client.WithWait(wait))...)

	isDisturbed := u.ask.Err() != nil || u.resumedAt.Load() != nil || u.machine.incarnation.Load() != incarnation || !w.power.isHonest()
	mayFail := slices.ContainsFunc([]error{client.ErrUnavailable, client.ErrLimit}, func(kind error) bool { return errors.Is(err, kind) })
	switch {
	case isDisturbed:
	case !ran && !mayFail:
		w.stuck("%s fails with a free lock: %v", u.name, err)
	case time.Since(began) > wait+20*time.Second && !w.defects.haveIncluded("links delayed", "connections stall", "disks slow"):
		w.stuck("%s has taken %v with a wait of %v: %v", u.name, time.Since(began), wait, err)
	}
}
