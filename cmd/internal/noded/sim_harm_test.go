package noded

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// These checks demand that one ordinary fault harms no application. They hold from the start of a schedule until a step goes beyond that,
// and again after restStep.

// noticeTime is long enough for the status to show a defect.
const noticeTime = 30 * time.Second

// harm says whether the steps so far may have cost an application its locks, or a machine its power.
type harm struct {
	// possible becomes false again only in restStep.
	possible atomic.Bool
	// faultAt is the time of the newest step that was no work, zero before the first. Only take uses it.
	faultAt time.Time
	// faults are the kinds of all those steps. Only take uses it.
	faults []string
	// firstAt is what the first of them has named, until there is a second. Only take uses it.
	firstAt string
	// pending counts the steps that have yet to take effect.
	pending atomic.Int32
	// doubtAt is when the status last showed possible log loss, in nanoseconds since 1970.
	doubtAt atomic.Int64
	// steadyTerm is the term that the steps so far give no reason to end, 0 for none.
	steadyTerm atomic.Uint64
}

var (
	// harmfulWork ends an application in a way that gets its machine fenced.
	harmfulWork = []string{"mount crashes", "direct login stops or crashes"}
	// bearableAlways and bearableWithStandby are the steps that S6, S10 or networking.md call harmless, if they are the only fault.
	bearableAlways = []string{
		"links delayed", "disks slow", "new connections blocked", "large packets dropped", "no fence route", "fence device faulty", "fencing paused",
		"fence acts late", "backup", "connections stall", "needless commands",
		"connections reset", "daemon restart", "setting changed", "fence password changed", "fencing of servers changed", "expiry time changed", "node added or removed",
	}
	bearableWithStandby = []string{
		"one link cut", "client port closed", "Raft port closed", "server stopped", "failover", "clean reboot", "reboot with a straggler", "disk replaced", "server removed and added",
		"all servers asked to stop", "disk full", "disk fails", "disk hangs",
	}
	// mayDepose are those of bearableAlways for which a master may hand over.
	mayDepose = []string{"disks slow", "new connections blocked", "large packets dropped"}
)

// judge is called before each step.
func (w *room) judge(s step) {
	if len(w.harm.faults) == 0 && !w.harm.possible.Load() {
		w.noteTestsDue()
	}
	if !w.harm.possible.Load() && !w.isHarmless(s) {
		w.log.Info("harm is possible from here on")
		w.harm.possible.Store(true)
	}
	if !isAmong(workCards, s.what) {
		if w.harm.firstAt = ""; w.harm.faultAt.IsZero() {
			w.harm.firstAt = s.at
		}
		w.harm.faultAt, w.harm.faults = time.Now(), append(w.harm.faults, s.what)
	}
	if slices.Contains(mayDepose, s.what) || slices.Contains(bearableWithStandby, s.what) {
		w.harm.steadyTerm.Store(0)
	}
}

// checkSteadyMaster fails the test if there has been an election without a reason.
func (w *room) checkSteadyMaster(status *gulmv1.StatusReply) {
	if term := w.harm.steadyTerm.Load(); term != 0 && status.GetTerm() != term && !w.harm.possible.Load() {
		w.stuck("term %d has ended after a fault that needs no election", term)
	}
}

func (w *room) isHarmless(s step) bool {
	switch {
	case isAmong(workCards, s.what):
		return !slices.Contains(harmfulWork, s.what)
	case w.harm.faultAt.IsZero():
		return w.isBearable(s)
	case w.isRepairByRestart(s):
		w.hit("defective machine restarted")
		return true
	case s.what != "server stopped" || time.Since(w.harm.faultAt) < noticeTime || !w.promisesSpare():
		return false
	}
	w.hit("spare server stopped")
	return true
}

// isRepairByRestart reports whether a step restarts the one lock server that has a defect, or its machine, as an operator would.
func (w *room) isRepairByRestart(s step) bool {
	isElsewhere := func(d *defect) bool { return !slices.Equal(d.at, []string{s.at}) }
	isRestart := s.what == "server stopped" || s.what == "clean reboot" && s.node == s.at
	return isRestart && len(w.servers) >= 3 && s.at == w.harm.firstAt && slices.Contains(w.servers, s.at) && w.defects.has(s.at) &&
		!slices.ContainsFunc(w.defects.list(), isElsewhere) && !w.defects.isolate(s.at) && time.Since(w.harm.faultAt) >= noticeTime
}

// restStep repairs everything. A cluster whose status then shows no problem must be as good as new, whatever it has been through.
func (w *room) restStep(step) bool {
	w.repair(func(d *defect) bool { return !d.emptyDisk })
	since := time.Now().Add(w.lease + w.longestExpiry()) // the kills for the earlier faults are over by then
	isWell := func() bool {
		return w.isCalmSince(since) && w.harm.pending.Load() == 0 && !w.defects.disturb() && w.serversAgree() && w.statusIsWell()
	}
	if !w.within(w.lease+noticeTime, isWell) || w.operator.upgrading.Load() || w.longestExpiry() != w.expiry() || w.operator.hasLimited.Load() {
		return false
	}
	w.log.Info("no harm is possible from here on")
	w.harm.faultAt = time.Time{}
	w.harm.steadyTerm.Store(locked(&w.operator.mu, func() uint64 { return w.operator.status.GetTerm() }))
	w.harm.possible.Store(false)
	w.endExcuses(time.Now())
	return true
}

// isBearable reports whether a healthy cluster must take a step without harm.
func (l layout) isBearable(s step) bool {
	if s.delay > l.bearableDelay(s.what) {
		return false
	}
	return slices.Contains(bearableAlways, s.what) || (l.lockServers >= 3 && slices.Contains(bearableWithStandby, s.what))
}

// bearableDelay returns 0 for a kind of step that has no delay.
func (l layout) bearableDelay(what string) time.Duration {
	return map[string]time.Duration{"links delayed": l.expiry() / 6, "connections stall": l.expiry() / 12, "disks slow": l.expiry() / 4}[what]
}

// promisesSpare reports whether the status says that any one lock server may fail, and can know that.
func (w *room) promisesSpare() bool {
	isUnsteady := func(d *defect) bool { return d.flaps || d.what == "connections stall" } // S7: the status can miss packet loss
	if slices.ContainsFunc(w.defects.list(), isUnsteady) || slices.ContainsFunc(w.all, w.hasHiddenDefect) {
		return false
	}
	return slices.ContainsFunc(w.cluster.Diagnose().Problems(time.Now()), func(p diagnosis.Problem) bool {
		return strings.Contains(p.Effect, "Quorum survives ")
	})
}

// hasHiddenDefect reports whether a node without a lock server has a defect of its network. Only lock servers probe each other,
// so the status cannot know that.
func (w *room) hasHiddenDefect(name string) bool {
	return !slices.Contains(w.servers, name) && w.defects.isolate(name)
}

// watchForLoss fails the test if an application is told that a lock is lost while no harm is possible.
func (w *room) watchForLoss(u *app, l *client.Lock) {
	held := l.Context()
	context.AfterFunc(held, func() {
		if errors.Is(context.Cause(held), client.ErrLost) && u.ask.Err() == nil && !w.harm.possible.Load() {
			w.stuck("%s has lost its lock to a fault that must be harmless", u.name)
		}
	})
}
