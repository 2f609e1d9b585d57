package noded

import (
	"math/rand/v2"
	"slices"
	"time"

	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// Here a disk loses log entries.

// isHonest reports whether no disk is about to lose entries, and the cluster has been well since the last loss.
func (p *power) isHonest() bool {
	return locked(&p.mu, func() bool { return p.forgetful == "" && !p.lostAt.After(p.wellAt) })
}

func (p *power) endLoss(wellAt time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wellAt = wellAt
}

// wasLost reports whether a log entry that was written between two times may be lost.
func (p *power) wasLost(from, to time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.losses, func(l [2]time.Time) bool { return !from.After(l[1]) && !to.Before(l[0]) })
}

// noteLoss records that the entries since a time are lost.
func (p *power) noteLoss(since time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lostAt = time.Now()
	p.losses = append(p.losses, [2]time.Time{since, p.lostAt})
}

// hasSoundDisks gives the cluster some time to get over an earlier loss. Only one disk may be bad at a time.
func (w *room) hasSoundDisks() bool {
	p := &w.power
	lostAt := func() time.Time { return locked(&p.mu, func() time.Time { return p.lostAt }) }
	isOver := func() bool { return lostAt().IsZero() || w.isCalmSince(lostAt()) && w.serversAgree() }
	mayEnd := locked(&p.mu, func() bool { return p.forgetful == "" && p.unknown == "" })
	return mayEnd && w.within(2*w.startDelay(), isOver)
}

// excuseUnknown excuses a node whose addition is lost, if a fault keeps it from reporting. Its locks stay unprotected until it is
// added again.
func (w *room) excuseUnknown() {
	p := &w.power
	name := locked(&p.mu, func() string { return p.unknown })
	m := w.machine(name)
	if m == nil {
		return
	}
	isUnheard := m.ctx.Err() != nil || m.failsItself.Load() || w.defects.has(name) || slices.ContainsFunc(w.servers, w.defects.isolate)
	if isUnheard || locked(&p.mu, func() bool { return m.booted.After(p.addedAt.Add(time.Second)) }) || len(w.causesOf(name, secondWriter)) > 0 {
		w.excuse(name, "unknown node is not heard")
	}
}

// excuseWitnesses excuses the machines that have seen an entry after the index kept. Slow links may still deliver one.
func (w *room) excuseWitnesses(kept uint64) {
	for _, name := range w.all {
		m := w.machine(name)
		if m == nil || m.bootID.Load() == nil {
			continue
		}
		if _, index := nodelogin.LogPosition(m.runDir, "sim", name, *m.bootID.Load()); index > kept || w.defects.include("links delayed", "connections stall") {
			w.excuse(name, "has seen lost entries")
		}
	}
}

// hasSeenLoss reports whether a boot knows more than the lock servers.
func (w *room) hasSeenLoss(m *machine) bool {
	causes := w.causesOf(m.name, needlessFence)
	return slices.Contains(causes, "has seen lost entries") || slices.Contains(causes, "older than the recovery")
}

// loseEntries lets one bad disk lose the log entries that f causes, like Cluster.LoseEntries. Here a lock server may share its
// machine with a node, and f may stop servers.
func (w *room) loseEntries(rnd *rand.Rand, f func()) {
	c, p := w.cluster, &w.power
	if !w.hasSoundDisks() || len(w.defects.wiped()) > 0 || w.defects.disturb() && !w.within(w.expiry(), w.serversAgree) {
		f()
		return
	}
	w.await("all lock servers to have the log", w.serversAgree)
	order := gulmtest.Deal(rnd, w.servers, len(w.servers))
	if i := slices.Index(order, c.Master()); i >= 0 {
		order[0], order[i] = order[i], order[0]
	}
	// Of three servers, the master and the forgetful one commit without the third.
	quorum := order[:len(order)/2+1]
	forgetful := quorum[len(quorum)-1]
	disk, process := c.CopyDisk(forgetful), c.Server(forgetful)
	began, kept, others := time.Now(), process.Status().AppliedIndex, order[len(quorum):]
	heal := w.damage(&defect{
		apply: func() { c.Net.Partition(others, quorum) },
		undo:  w.separate(others, quorum, true, true).undo,
	})
	p.mu.Lock()
	p.forgetful, p.apart = forgetful, others
	p.mu.Unlock()
	w.log.Info("entries from here on are lost", "server", forgetful)

	f()

	release := p.hold(forgetful)
	fenced := len(quorum) > 1 && c.Server(forgetful) != process // see failoverStep
	for _, name := range quorum {
		w.powerOff(name, 0)
	}
	if !fenced {
		w.giveBack(forgetful, disk)
		w.hit("entries lost")
	}
	w.log.Info("entries up to here are lost", "server", forgetful)
	w.excuseWitnesses(kept)
	p.noteLoss(began)
	p.mu.Lock()
	p.forgetful, p.apart = "", nil
	for _, d := range p.dead {
		d.waited = 0 // its expiry may be lost
	}
	p.mu.Unlock()
	heal()
	release()
	if len(quorum) > 1 { // the rest of that quorum would bring the entries back
		for _, name := range without(quorum, forgetful) {
			defer p.hold(name)()
		}
		w.within(5*w.expiry(), func() bool { return c.Master() != "" })
	}
}

// giveBack lets the disk of a server return to an older copy.
func (w *room) giveBack(name string, older *servertest.ReplicaMemory) {
	if !w.keepsVote {
		w.cluster.SetDisk(name, older)
		return
	}
	w.cluster.ChangeDisk(name, func(disk *servertest.ReplicaMemory) {
		disk.Revert(servertest.ReplicaPartLog, older)
		disk.Revert(servertest.ReplicaPartSnapshots, older)
	})
}
