package noded

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/servertest"
)

// With layout.powersOn, a fenced machine stays off until the master or the operator switches its outlet on.

func (w *room) isSwitchedOff(name string) bool { return w.powersOn && w.cluster.Power.Off(name) }

// awaitsPowerOn reports whether a fence waits for the end of an earlier power-on, which could undo it.
func awaitsPowerOn(status *gulmv1.StatusReply) bool {
	return slices.ContainsFunc(status.GetWaits(), func(x *gulmv1.Wait) bool { return x.GetKind() == string(diagnosis.KindPowerOnLate) })
}

// watchOutlets switches a machine on that has been off for a while. The master must have done that, unless it has an excuse.
func (w *room) watchOutlets() {
	since, respite := map[string]time.Time{}, map[string]time.Duration{}
	for w.powersOn && timing.Sleep(w.ctx, statusPeriod) {
		for _, name := range w.all {
			switch {
			case !w.isSwitchedOff(name):
				delete(since, name)
			case since[name].IsZero():
				since[name], respite[name] = time.Now(), 0
			case time.Since(since[name]) > noticeTime+respite[name]:
				w.checkOutlet(name, since[name])
				// An off that outlasts its agent counts when the next round sees it. A start before that would undo each one.
				if respite[name] == 0 && w.onMaster(name).State == servertest.MemberExpired {
					respite[name] = w.cluster.Config.Lock.FenceRetryPauseMax
					continue
				}
				w.hit("switched on by the operator")
				_ = w.cluster.Power.PowerOn(w.ctx, fencetest.Plan(name), fence.Feed{}, true, fence.Hooks{}) // it is repeated
				delete(since, name)
			}
		}
	}
}

func (w *room) checkOutlet(name string, offSince time.Time) {
	p := &w.power
	if !p.isHonest() || locked(&p.mu, func() bool { return p.noMasterAt.After(offSince) }) {
		return
	}
	if problems := w.readStatus().problems; !strings.Contains(fmt.Sprint(problems), name) {
		w.stuck("%s is off after its fence, and the status does not name it: %v", name, problems)
	}
	if !w.mayBeSlow() && !w.isAcknowledged(name, offSince.Add(-noticeTime)) && name != w.spare.Name && !w.wasFoundOff() && w.isSwitchedOff(name) && !w.settles(name) {
		w.stuck("%s is still off, %v after its fence", name, time.Since(offSince))
	}
}

// settles reports whether an abandoned fence command may still switch a machine off. Its power-on waits for that.
func (w *room) settles(name string) bool { return w.onMaster(name).Ledger.Held }

// onMaster returns the master's record of a node, which is empty without a master.
func (w *room) onMaster(name string) (n servertest.MemberNode) {
	if master := w.cluster.Server(w.cluster.Master()); master != nil {
		master.View(func(st *servertest.State) { n, _ = st.Members().Node(name) })
	}
	return n
}

// wasFoundOff reports whether a fence has found a machine off that was not logged in. It leaves such a one off.
func (w *room) wasFoundOff() bool {
	return slices.ContainsFunc(w.servers, func(server string) bool {
		return w.cues.count(server, `"node was not logged in and its machine does not report on, so its fence leaves it off"`) > 0
	})
}
