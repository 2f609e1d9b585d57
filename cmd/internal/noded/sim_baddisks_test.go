package noded

import (
	"slices"
	"strings"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// In these steps one disk forgets or lies when its machine loses power. Unlike loseEntries, they do not arrange that it matters.

// damages take a disk back towards an older copy, since which it has got so many entries.
var damages = []struct {
	what string
	do   func(disk, older *servertest.ReplicaMemory, entries int)
}{
	{"disk lost the end of its log", func(disk, _ *servertest.ReplicaMemory, entries int) { disk.ForgetEnd((entries + 1) / 2) }},
	{"disk has an older log", func(disk, older *servertest.ReplicaMemory, _ int) { disk.Revert(servertest.ReplicaPartLog, older) }},
	{"disk has an older vote", func(disk, older *servertest.ReplicaMemory, _ int) { disk.Revert(servertest.ReplicaPartVote, older) }},
	{"disk has older snapshots", func(disk, older *servertest.ReplicaMemory, _ int) {
		disk.Revert(servertest.ReplicaPartSnapshots, older)
	}},
}

// forgetStep cuts the power of some lock servers, of which one forgets a part of its last seconds.
func (w *room) forgetStep(s step) bool {
	c, p, name := w.cluster, &w.power, w.anyServer(s)
	isOnlyCopy := len(w.servers) == 1 && w.shortLog // its log may not reach back to a snapshot
	if isOnlyCopy || !w.hasSoundDisks() || len(w.defects.wiped()) > 0 || !w.serversAgree() || w.defects.include(slowWrites...) {
		return false
	}
	began, older, process := time.Now(), c.CopyDisk(name), c.Server(name)
	kept, damage := process.Status().AppliedIndex, damages[s.choices%uint64(len(damages))]
	if c.Master() != name && s.rnd.IntN(2) == 0 { // so that there is a vote to forget
		w.failoverStep(s)
	}
	time.Sleep(anyOrder(s.rnd, 100*ms, 8*time.Second))
	if c.Server(name) != process { // the others would reject a disk that has lost a start of its server
		return false
	}

	entries := max(0, int(process.Status().LastIndex)-int(kept))
	defer p.hold(name)()
	w.powerOff(name, 0)
	if !w.shortLog { // see drawSchedule
		for _, other := range gulmtest.Deal(s.rnd, without(w.servers, name), s.rnd.IntN(len(w.servers))) {
			w.cut(other, anyOrder(s.rnd, 100*ms, 12*time.Second))
		}
	}
	c.ChangeDisk(name, func(disk *servertest.ReplicaMemory) { damage.do(disk, older, entries) })
	w.log.Info(damage.what, "server", name)
	w.hit(damage.what)
	w.excuseWitnesses(kept)
	if p.noteLoss(began); w.shortLog {
		w.replaceIfRefused(s, name)
	}
	return true
}

// replaceIfRefused starts a lock server whose log may no longer reach back to its snapshots. It must then say how to replace the disk.
func (w *room) replaceIfRefused(s step, name string) {
	err := w.cluster.TryStartServer(name)
	if err != nil && strings.Contains(err.Error(), "gulm_tool server replace "+name) {
		w.hit("damaged disk refused")
		w.cluster.WipeServer(name)
		w.admitAfter(s, []string{name}, func() {})
	}
}

// lieStep empties one of the newest batches of requests in the log of a lock server. The other servers have the right one. The server
// must not go on with a wrong state, and the operator then replaces its disk.
func (w *room) lieStep(s step) bool {
	c, name, back := w.cluster, w.anyServer(s), s.rnd.IntN(20)
	if !w.serversAgree() {
		return false
	}
	known := w.appliedIndex()
	return w.renewServer(s, name, func() {
		defer w.damage(&defect{what: "disk lies", at: []string{name}, undo: func() {}})()
		w.power.mu.Lock()
		w.power.frail = append(w.power.frail, name)
		w.power.mu.Unlock()
		release := w.power.hold(name)
		w.powerOff(name, 0)
		w.emptyBatch(name, known, back)
		release()
		w.watchLiar(name)
		c.WipeServer(name)
	})
}

// emptyBatch changes a batch up to the index known, counted back from there.
func (w *room) emptyBatch(name string, known uint64, back int) {
	var batches []uint64
	w.cluster.RewriteDisk(name, func(index uint64, command servertest.StateCommand) servertest.StateCommand {
		if _, is := command.(*servertest.StateBatch); is && index <= known {
			batches = append(batches, index)
		}
		return command
	})
	slices.Sort(batches)
	w.cluster.RewriteDisk(name, func(index uint64, command servertest.StateCommand) servertest.StateCommand {
		if len(batches) > 0 && index == batches[len(batches)-1-back%len(batches)] {
			return &servertest.StateBatch{}
		}
		return command
	})
}

// watchLiar returns when a lock server has stopped by itself, or after a while. It fails the test if the server stays in step with
// a master whose state differs.
func (w *room) watchLiar(name string) {
	var differs vigil
	for began := time.Now(); time.Since(began) < noticeTime && timing.Sleep(w.ctx, 50*ms); {
		liar, master := w.cluster.Server(name), w.cluster.Server(w.cluster.Master())
		if liar != nil && isClosed(liar.Done()) && liar.Err() != nil {
			w.hit("server noticed that its disk lies")
			return
		}
		if differs.nextRound(); liar == nil || master == nil {
			continue
		}
		var own, other [2]uint64
		liar.View(func(st *servertest.State) { own = [2]uint64{st.Index(), st.Digest()} })
		master.View(func(st *servertest.State) { other = [2]uint64{st.Index(), st.Digest()} })
		if own[0] == other[0] && own != other && !liar.Status().Doubtful && differs.outlasts(noticeTime/2, name) {
			w.stuck("%s goes on with a state that differs from the master's", name)
		}
	}
}

// loseDiskInBlackoutStep cuts the power of all lock servers, of which one returns with an empty disk.
func (w *room) loseDiskInBlackoutStep(s step) bool {
	name := w.anyServer(s)
	return w.serversAgree() && len(w.defects.wiped()) == 0 && w.renewServer(s, name, func() {
		defer w.power.hold(name)()
		for _, server := range w.servers {
			w.cut(server, 0)
		}
		w.cluster.WipeServer(name)
	})
}
