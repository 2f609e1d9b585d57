package noded

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/servertest"
)

// recoverStep loses the disks of all lock servers but one, and follows disaster-recovery.md. It returns when all servers have a
// vote again, so the next steps meet the fences of the recovery.
func (w *room) recoverStep(s step) bool {
	if len(w.servers) < 3 || !w.mayLoseDisks() {
		return false
	}
	survivor := w.anyServer(s)
	w.loseDisks(s, survivor, without(w.servers, survivor), nil)
	return true
}

// restoreStep is recoverStep for all disks, with the newest backup.
func (w *room) restoreStep(s step) bool {
	master := w.cluster.Server(w.cluster.Master())
	time.Sleep(recordTime) // play does not wait for that of a single server, which needs the time in one piece
	if master == nil || master != w.cluster.Server(w.cluster.Master()) {
		return false
	}
	if !w.mayLoseDisks() || w.backup == nil && !w.backupStep(s) {
		return false
	}
	w.loseDisks(s, w.anyServer(s), w.servers, w.backup)
	return true
}

// backupStep runs gulm_tool state save.
func (w *room) backupStep(step) bool {
	if len(w.defects.wiped()) > 0 { // it might lack the server that is to restore it
		return false
	}
	parts, err := readAll(callMaster(w, gulmv1.AdminServiceClient.SaveState, &gulmv1.SaveStateRequest{}))
	if err != nil {
		return false
	}
	w.backup, w.backupAt = nil, time.Now().Add(-callLimit)
	for _, part := range parts {
		w.backup = append(w.backup, part.GetData()...)
	}
	return true
}

func (w *room) mayLoseDisks() bool {
	return w.hasSoundDisks() && !w.defects.disturb() && w.serversAgree()
}

// loseDisks wipes the disks of lost, and rebuilds the cluster on a server: from a backup, or with nil from its own state.
func (w *room) loseDisks(s step, survivor string, lost []string, backup []byte) {
	w.log.Info("disks lost", "servers", lost)
	p, since := &w.power, time.Now()
	if backup != nil {
		since = w.backupAt
	}
	p.noteLoss(since)
	p.mu.Lock()
	if !p.retired && p.addedAt.After(since) {
		p.unknown = w.spare.Name
	}
	p.mu.Unlock()
	var recoveredAt atomic.Int64
	w.running.Go(func() { w.excuseOldBoots(&recoveredAt) })
	for _, name := range lost {
		if s.rnd.IntN(2) == 0 {
			w.powerOff(name, upTo(s.rnd, 5000))
		}
		w.cluster.WipeServer(name)
	}
	time.Sleep(anyOrder(s.rnd, time.Second, 20*time.Second))
	w.expect("the recovery", func() string { return w.recoverFrom(survivor, lost, backup) })
	recoveredAt.Store(time.Now().UnixNano())
	w.await("the admission of the new disks", w.allVote)
}

// excuseOldBoots excuses the boots that have not logged in to a rebuilt cluster, until that has dealt with all machines. recoveredAt
// is 0 before the recovery.
func (w *room) excuseOldBoots(recoveredAt *atomic.Int64) {
	for at := int64(0); w.ctx.Err() == nil && (at == 0 || !w.isCalmSince(time.Unix(0, at))); timing.Sleep(w.ctx, 100*ms) {
		at = recoveredAt.Load()
		for _, name := range w.all {
			if m := w.machine(name); m != nil && (at == 0 || m.firstLoginAt.Load() <= at) {
				w.excuse(name, "older than the recovery")
			} else {
				w.dropExcuse(name, "older than the recovery")
			}
		}
		w.power.mu.Lock()
		w.power.lostAt = time.Now()
		w.power.mu.Unlock()
	}
}

// recoverFrom runs gulm_tool recover, and returns why that has failed.
func (w *room) recoverFrom(survivor string, lost []string, backup []byte) string {
	process := w.cluster.Server(survivor)
	conn, err := w.connect(survivor)
	if err != nil {
		return err.Error()
	}
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
	defer cancel()
	stream, err := gulmv1.NewAdminServiceClient(conn).RecoverCluster(ctx)
	if err != nil {
		return err.Error()
	}
	_ = stream.Send(&gulmv1.RecoverClusterRequest{Off: lost, Operator: "operator", Saved: backup != nil}) // the reply has the error
	_ = stream.Send(&gulmv1.RecoverClusterRequest{Data: backup})
	if reply, err := stream.CloseAndRecv(); err != nil || len(reply.GetUnconfirmed()) > 0 {
		return fmt.Sprint(reply.GetReasons(), err)
	}
	<-process.Done()
	w.cluster.KillServer(survivor)
	return ""
}

// allVote reports whether there is a master that counts each lock server.
func (w *room) allVote() bool {
	master := w.cluster.Server(w.cluster.Master())
	lacksVote := func(p servertest.ReplicaPeerStatus) bool { return !p.Voter }
	return master != nil && len(slices.DeleteFunc(master.Status().Peers, lacksVote)) == len(w.servers)
}
