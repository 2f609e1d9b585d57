package noded

import (
	"slices"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
)

const (
	// falseWellLimit is for how long the status may name no problem while a node cannot run a job. It covers the time that the
	// servers need to notice a defect, unless the expiry time is raised.
	falseWellLimit = 16 * time.Second
	// samplingTime is added to it for random packet loss, which may hit a job and spare the heartbeats for a while.
	samplingTime = 30 * time.Second
	// harmlessJobLimit is how long a job may take while no harm is possible, whatever the status says.
	harmlessJobLimit = time.Minute
	probeLock        = "probe"
)

// probeNodes keeps running a job with a free lock on one node after the other.
func (w *room) probeNodes() {
	for i := 0; timing.Sleep(w.ctx, deckExpiry); i++ {
		if m := w.live(w.nodes[i%len(w.nodes)]); m != nil && w.isLoggedIn(m.name) {
			w.probe(m)
		}
	}
}

// probe returns when a boot has completed a job, has ended, or has an excuse.
func (w *room) probe(m *machine) {
	l := lockName{fencedSpace, probeLock}
	if w.leasesOnly {
		l.space = leasedSpace
	}
	began, explainedAt, done := time.Now(), time.Now(), make(chan struct{})
	limit := w.wellLimit()
	for w.live(m.name) == m && w.ctx.Err() == nil {
		u := w.startApp(m.name, l, nil, func(_ *room, u *app) {
			if u.runFreeJob() {
				close(done)
			}
		})
		if u == nil {
			return
		}
		for !isClosed(u.over) && timing.Sleep(w.ctx, time.Second) && !isClosed(done) {
			if !w.statusIsWell() {
				explainedAt, limit = time.Now(), 0
			}
			// A repair does not shorten the time that the job has had during the defect.
			if limit = max(limit, w.wellLimit()); time.Since(explainedAt) > limit && !w.cannotKnow(m) {
				w.stuck("the status has named no problem for %v, while %s could not run a job", limit, m.name)
			}
			if time.Since(began) > harmlessJobLimit/2 && !w.harm.possible.Load() {
				w.callOperator()
			}
			if time.Since(began) > harmlessJobLimit && !w.harm.possible.Load() {
				w.stuck("%s has run no job for %v, after a fault that must be harmless", m.name, harmlessJobLimit)
			}
			if time.Since(began) > 2*harmlessJobLimit { // the other nodes need their turns
				u.cancel()
				return
			}
		}
		if u.cancel(); isClosed(done) {
			w.hit("job with a free lock")
			return
		}
		timing.Sleep(w.ctx, time.Second)
	}
}

// wellLimit is falseWellLimit for the present settings and defects.
func (w *room) wellLimit() time.Duration {
	limit := falseWellLimit + w.longestExpiry() - w.expiry()
	if w.hasLongStalls() {
		limit += samplingTime
	}
	return limit
}

// cannotKnow reports whether the state has no place for the fault of a boot.
func (w *room) cannotKnow(m *machine) bool {
	isListed := slices.ContainsFunc(w.cluster.Diagnose().Best.GetNodes(), func(n *gulmv1.Node) bool { return n.GetName() == m.name })
	return w.tolerates(m.name, "unknown node is not shown", !isListed)
}

// hasLongStalls reports whether connections lose packets so badly that jobs may fail.
func (w *room) hasLongStalls() bool {
	return slices.ContainsFunc(w.defects.list(), func(d *defect) bool { return d.what == "connections stall" && d.isolates })
}

// runFreeJob reports whether it has got its lock. NL conflicts with nothing, not even with what an earlier boot has left.
func (u *app) runFreeJob() bool {
	if !u.login(u.ask, client.ReleaseLocks) {
		return false
	}
	space, err := u.node.Join(u.ask, u.lock.space, u.lock.options(u.room.lease))
	if err == nil {
		_, err = space.Lock(u.ask, u.lock.name, client.NL)
	}
	return err == nil
}

func (w *room) statusIsWell() bool {
	isAbsent := func(p diagnosis.Problem) bool {
		return (p.Kind == diagnosis.KindAbsent || p.Kind == diagnosis.KindLoginLost) && p.Node == w.spare.Name
	}
	return len(slices.DeleteFunc(w.readStatus().problems, isAbsent)) == 0
}
