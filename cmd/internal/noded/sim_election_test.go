package noded

import (
	"slices"
	"time"

	"lock_gulmd/server"
)

// These are by how much safety.md lets a slow disk, a slow link or lost packets, and one of four servers that keeps restarting, delay an election.
const slowVote, voidJumps = 30 * time.Second, 80 * time.Second

// election is what checkElection knows. Only keepPowered uses it.
type election struct {
	// soundSince has since when each process of a lock server has been running without a defect.
	soundSince map[*server.Server]time.Time
	// masterAt is the last time with a master, and helpedAt when the operator was last called for the lack of one.
	masterAt, helpedAt time.Time
}

// checkElection fails the test if a sound majority elects no master in time, whatever the other lock servers do.
func (w *room) checkElection() {
	e, now := &w.election, time.Now()
	sound := map[*server.Server]time.Time{}
	for _, name := range w.servers {
		if s := w.cluster.Server(name); s != nil && !w.defects.has(name) {
			if sound[s] = e.soundSince[s]; sound[s].IsZero() {
				sound[s] = now
			}
		}
	}
	e.soundSince = sound
	isRebuilt := !w.power.isHonest() || len(w.defects.wiped()) > 0 // then a majority may not suffice
	if w.cluster.Master() != "" || isRebuilt || locked(&w.defects.mu, func() bool { return now.Before(w.defects.settled) }) {
		e.masterAt = now
		return
	}

	limit := 2*w.longestExpiry() + 6*time.Second // the wait after possible log loss, and the head start of a server with a longer log
	switch {
	case len(w.servers) == 4 && w.defects.include("server keeps crashing", "machine keeps rebooting"):
		limit += voidJumps
	case w.defects.haveIncluded(slowWrites...) || w.hasLongStalls() || w.hasSlowServerLink():
		limit += slowVote
	}
	isAble := func(name string) bool {
		since, isSound := sound[w.cluster.Server(name)]
		return isSound && now.Sub(since) > limit
	}
	able := slices.DeleteFunc(slices.Clone(w.servers), func(name string) bool { return !isAble(name) })
	switch {
	case len(able) <= len(w.servers)/2 || now.Sub(e.masterAt) <= limit:
	case w.knownOutage() != nil && now.Sub(e.masterAt) <= limit+2*noticeTime: // the status needs time to name it
		if now.Sub(e.helpedAt) > helpPause {
			e.helpedAt = now
			w.running.Go(w.callOperator)
		}
	default:
		w.stuck("%v have been sound for %v, and have elected no master", able, limit)
	}
}

// hasSlowServerLink reports whether the link of a lock server is slower than the manual allows.
func (w *room) hasSlowServerLink() bool {
	return slices.ContainsFunc(w.defects.list(), func(d *defect) bool { return d.what == "links delayed" && d.isolates && d.disturbs() })
}
