package noded

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// These steps are actions of the operator.

func (w *room) expireStep(s step) bool {
	name := cmp.Or(w.named(s), s.node)
	if !w.power.mayCut(name) {
		return false
	}
	w.excuse(name, "expired by the operator")
	req := &gulmv1.ForceExpireRequest{Node: name, Operator: "operator", Reason: "step"}
	_, err := callServer(w, w.cluster.Master(), anyOrder(s.rnd, 10*ms, callLimit), gulmv1.AdminServiceClient.ForceExpire, req) // the operator may interrupt it
	return err == nil
}

// fenceByHandStep switches a machine off and acknowledges that, although the status has not asked for it.
func (w *room) fenceByHandStep(s step) bool {
	name := w.anyMachine(s)
	defer w.power.hold(name)()
	if !w.cut(name, 0) {
		return false
	}
	time.Sleep(anyOrder(s.rnd, 100*time.Millisecond, 2*w.expiry()))
	w.acknowledge(name)
	return true
}

var fenceRetryPause = regexp.MustCompile(`fence_retry_pause = \d+`)

func (w *room) settingStep(s step) bool {
	return w.configure(func(files ccs.Source) (ccs.Source, error) {
		files.Cluster = fenceRetryPause.ReplaceAll(files.Cluster, fmt.Append(nil, "fence_retry_pause = ", 2+s.rnd.IntN(9)))
		return files, nil
	})
}

var fenceAgent = regexp.MustCompile(`(agent = "fence_sim")( passwd = "[^"]*")?|(login = "fencer") passwd = "[^"]*"`)

// passwordStep gives the fence devices a password that the files of the lock servers do not have.
func (w *room) passwordStep(s step) bool {
	return w.configure(func(files ccs.Source) (ccs.Source, error) {
		files.Fence = fenceAgent.ReplaceAll(files.Fence, fmt.Appendf(nil, `$1$3 passwd = "open sesame %d"`, s.choices))
		return files, nil
	})
}

// serverFencingStep inverts fence_servers.
func (w *room) serverFencingStep(step) bool {
	invert := strings.NewReplacer(`fence_servers = "yes"`, `fence_servers = "no"`, `fence_servers = "no"`, `fence_servers = "yes"`)
	return !w.witness && !w.leasesOnly && w.configure(func(files ccs.Source) (ccs.Source, error) {
		files.Cluster = []byte(invert.Replace(string(files.Cluster)))
		return files, nil
	})
}

func (w *room) withoutSpare(files ccs.Source) (ccs.Source, error) {
	return ccs.RemoveNode(files, w.spare.Name)
}

// spareStep adds the spare node and boots it, or shuts it down and removes it.
func (w *room) spareStep(step) bool {
	p := &w.power
	if !locked(&p.mu, func() bool { return p.retired }) {
		return w.retireSpare(func(name string) bool { return w.shutDown(name, 0) }) && w.configure(w.withoutSpare)
	}
	if !w.configure(func(files ccs.Source) (ccs.Source, error) { return ccs.AddNode(files, w.spare) }) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.retired, p.addedAt = false, time.Now()
	if p.forgetful != "" {
		p.unknown = w.spare.Name
	}
	return true
}

// scrapSpareStep cuts the power of the spare node, and removes it as soon as the servers allow that.
func (w *room) scrapSpareStep(s step) bool {
	if locked(&w.power.mu, func() bool { return w.power.retired }) && w.spareStep(s) {
		w.within(w.expiry(), func() bool { return w.isLoggedIn(w.spare.Name) })
	}
	return w.live(w.spare.Name) != nil && w.retireSpare(func(name string) bool { return w.cut(name, 0) }) &&
		w.within(3*w.expiry(), func() bool { return w.configure(w.withoutSpare) })
}

var heartbeats = regexp.MustCompile(`heartbeat_rate = \S+ allowed_misses = \d+`)

// expiryStep stays within the lease, beyond which no job could start. Some steps also double the rate of the heartbeats.
func (w *room) expiryStep(s step) bool {
	expiry := min(oneOf(s.rnd, w.expiry(), 2*w.expiry(), 4*w.expiry()), w.lease)
	w.operator.raise.Store(max(w.operator.raise.Load(), int64(expiry-w.expiry())))
	period := w.expiry() / 3
	if s.choices%4 == 3 {
		period /= 2
	}
	return w.configure(func(files ccs.Source) (ccs.Source, error) {
		files.Cluster = heartbeats.ReplaceAll(files.Cluster, fmt.Appendf(nil, "heartbeat_rate = %.3f allowed_misses = %d", period.Seconds(), expiry/period-1))
		return files, nil
	})
}

// longestExpiry returns the longest expiry time that a node may have.
func (w *room) longestExpiry() time.Duration {
	return w.expiry() + time.Duration(w.operator.raise.Load())
}

// upgradedLevel is that of the newest program. While this tree has no level of its own, the servers pretend to have the next one.
const upgradedLevel = max(servertest.CodecNewest, transport.OldestLevel+1)

// upgradeStep restarts one lock server after the other with the newest program, beside the following steps, and then finishes the upgrade.
func (w *room) upgradeStep(s step) bool {
	if w.operator.upgrading.Swap(true) { // a second one could finish the upgrade during a rollback
		return false
	}
	w.running.Go(func() {
		for _, name := range gulmtest.Deal(s.rnd, w.servers, len(w.servers)) {
			w.install(s, name, upgradedLevel)
			if s.rnd.IntN(3) == 0 {
				w.hit("server rolled back")
				w.install(s, name, transport.OldestLevel)
				w.install(s, name, upgradedLevel)
			}
		}
		for timing.Sleep(w.ctx, time.Second) { // also after a success, which may be lost
			if _, err := callMaster(w, gulmv1.AdminServiceClient.FinishUpgrade, &gulmv1.FinishUpgradeRequest{Operator: "operator", Level: upgradedLevel}); err == nil {
				w.hit("upgrade finished")
			}
		}
	})
	return true
}

// install restarts a lock server with the program of a level, and pauses.
func (w *room) install(s step, name string, level uint32) {
	w.cluster.InstallLevel(name, level)
	for !w.power.mayCut(name) && w.ctx.Err() == nil {
		time.Sleep(time.Second)
	}
	release := w.power.hold(serverOn(name))
	w.terminateServer(name, false)
	w.crashServer(name, 0)
	release()
	timing.Sleep(w.ctx, anyOrder(s.rnd, time.Second/2, 5*time.Second))
}
