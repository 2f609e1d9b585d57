//go:build e2e

package noded

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/codec"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/replica"
	"lock_gulmd/server/state"
)

// These steps are actions of the operator.

func (w *room) expireStep(s step) bool {
	name := cmp.Or(w.named(s), s.node)
	if !w.power.mayCut(name) {
		return false
	}
	w.excuse(name)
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

func (w *room) withoutSpare(files ccs.Source) (ccs.Source, error) {
	return ccs.RemoveNode(files, w.spare.Name)
}

// spareStep adds the spare node and boots it, or shuts it down and removes it.
func (w *room) spareStep(step) bool {
	p := &w.power
	if !locked(&p.mu, func() bool { return p.retired }) {
		return w.retireSpare() && w.configure(w.withoutSpare)
	}
	w.backup = nil // a restore would not fence this node
	if !w.configure(func(files ccs.Source) (ccs.Source, error) { return ccs.AddNode(files, w.spare) }) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.retired = false
	if p.forgetful != "" {
		p.unknown = w.spare.Name
	}
	return true
}

var allowedMisses = regexp.MustCompile(`allowed_misses = \d+`)

// expiryStep stays within the lease, beyond which no job could start.
func (w *room) expiryStep(s step) bool {
	expiry := min(oneOf(s.rnd, w.expiry(), 2*w.expiry(), 4*w.expiry()), w.lease)
	w.operator.raise.Store(max(w.operator.raise.Load(), int64(expiry-w.expiry())))
	return w.configure(func(files ccs.Source) (ccs.Source, error) {
		files.Cluster = allowedMisses.ReplaceAll(files.Cluster, fmt.Append(nil, "allowed_misses = ", int(3*expiry/w.expiry())-1))
		return files, nil
	})
}

// longestExpiry returns the longest expiry time that a node may have.
func (w *room) longestExpiry() time.Duration {
	return w.expiry() + time.Duration(w.operator.raise.Load())
}

// upgradeStep restarts one lock server after the other with the newest program, beside the following steps, and then finishes the upgrade.
func (w *room) upgradeStep(s step) bool {
	if w.operator.upgrading.Swap(true) { // a second one could finish the upgrade during a rollback
		return false
	}
	w.running.Go(func() {
		for _, name := range gulmtest.Deal(s.rnd, w.servers, len(w.servers)) {
			w.install(s, name, codec.Newest)
			if s.rnd.IntN(3) == 0 {
				w.hit("server rolled back")
				w.install(s, name, codec.Newest-1)
				w.install(s, name, codec.Newest)
			}
		}
		for timing.Sleep(w.ctx, time.Second) { // also after a success, which may be lost
			if _, err := callMaster(w, gulmv1.AdminServiceClient.FinishUpgrade, &gulmv1.FinishUpgradeRequest{Operator: "operator", Level: codec.Newest}); err == nil {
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

// replaceDiskStep empties the data directory of a lock server.
func (w *room) replaceDiskStep(s step) bool { return w.renewServer(s, w.cluster.WipeServer) }

// rollBackDiskStep starts a lock server with a copy of its data directory from before its last start. The operator empties it later.
func (w *room) rollBackDiskStep(s step) bool {
	length := anyOrder(s.rnd, time.Second, 30*time.Second)
	return w.renewServer(s, func(name string) {
		old := w.cluster.CopyDisk(name)
		if w.crashServer(name, 0) && w.within(w.expiry(), w.serversAgree) {
			release := w.power.hold(serverOn(name))
			w.cluster.KillServer(name)
			w.cluster.SwapDisk(name, old.PutInto(w.cluster.CopyDisk(name)))
			release()
			w.hit("old disk started")
			timing.Sleep(w.ctx, length)
		}
		w.cluster.WipeServer(name)
	})
}

// readdServerStep removes a lock server from the configuration, and later adds it with an empty data directory. Three must remain, and
// a witness would lose its entry as a node.
func (w *room) readdServerStep(s step) bool {
	return len(w.servers) > 3 && !w.witness && w.renewServer(s, func(name string) {
		for !w.isRemoved(name) && timing.Sleep(w.ctx, time.Second) {
			w.configure(func(files ccs.Source) (ccs.Source, error) { return ccs.RemoveServers(files, name) })
		}
		defer w.power.hold(serverOn(name))()
		w.cluster.WipeServer(name)
		for !w.isListed(name) && timing.Sleep(w.ctx, anyOrder(s.rnd, time.Second, 20*time.Second)) {
			w.configure(func(files ccs.Source) (ccs.Source, error) { return ccs.AddServers(files, name) })
		}
	})
}

// isListed reports whether there is a master whose configuration has a lock server.
func (w *room) isListed(name string) (listed bool) {
	if master := w.cluster.Server(w.cluster.Master()); master != nil {
		master.View(func(st *state.State) { listed = slices.Contains(st.Configuration().Servers, name) })
	}
	return listed
}

// isRemoved reports whether there is a master that has forgotten the disk and the vote of a lock server.
func (w *room) isRemoved(name string) (removed bool) {
	master := w.cluster.Server(w.cluster.Master())
	if master == nil || slices.ContainsFunc(master.Status().Peers, func(p replica.PeerStatus) bool { return p.Name == name }) {
		return false
	}
	master.View(func(st *state.State) { removed = !st.Disks().Has(name) })
	return removed
}

// renewServer lets wipe take the disk of a lock server, if no other disk is bad. The operator admits the new one later.
func (w *room) renewServer(s step, wipe func(server string)) bool {
	name, p := w.anyServer(s), &w.power
	if len(w.servers) < 3 || !w.hasSoundDisks() || w.defects.wiped() != "" || !w.serversAgree() {
		return false
	}
	p.mu.Lock()
	p.renewed = true
	p.mu.Unlock()
	w.log.Info("disk wiped", "server", name)
	repair := w.damage(&defect{at: []string{name}, lasts: true, emptyDisk: true, undo: func() {}})
	w.running.Go(func() {
		if wipe(name); s.choices%2 == 0 {
			length := anyOrder(s.rnd, time.Second, time.Minute)
			w.running.Go(func() { w.interruptCatchUp(name, length) })
		}
		for pause := anyOrder(s.rnd, time.Second, 20*time.Second); timing.Sleep(w.ctx, pause); pause = 2 * time.Second {
			if w.admitDisk(name) {
				w.hit("new disk admitted")
				repair()
				return
			}
		}
	})
	return true
}

// interruptCatchUp cuts a server off from the others as soon as its new disk has got its first data.
func (w *room) interruptCatchUp(name string, length time.Duration) {
	net := w.cluster.Net
	defer w.damage(&defect{
		what: "links delayed", at: []string{name}, lasts: true, apply: func() { net.SetRoundTrip(20*ms, name) }, undo: func() { net.SetRoundTrip(0, name) },
	})()
	for w.defects.wiped() == name && timing.Sleep(w.ctx, 5*ms) {
		if s := w.cluster.Server(name); s != nil && s.Status().LastIndex > 0 {
			w.hit("catch-up interrupted")
			cut := w.separate([]string{name}, w.servers, true, true)
			cut.what = "cut off"
			w.harm.possible.Store(true)
			defer w.damage(cut)()
			timing.Sleep(w.ctx, length)
			return
		}
	}
}

// admitDisk runs gulm_tool server replace if the status advises it, and reports whether the server has its vote again.
func (w *room) admitDisk(name string) bool {
	master, server := w.cluster.Server(w.cluster.Master()), w.cluster.Server(name)
	if master == nil || server == nil {
		return false
	}
	votes := func(p replica.PeerStatus) bool { return p.Name == name && p.Voter }
	if s := server.Status(); s.AppliedIndex > 0 && !s.Doubtful && slices.ContainsFunc(master.Status().Peers, votes) {
		return true
	}
	if !strings.Contains(fmt.Sprint(w.cluster.Diagnose().All(time.Now())), "gulm_tool server replace "+name) {
		return false
	}
	req := &gulmv1.ReplaceServerRequest{Server: name, Operator: "operator"}
	shown, err := callMaster(w, gulmv1.AdminServiceClient.ReplaceServer, req)
	if err == nil {
		req.Generation = shown.GetGeneration()
		_, err = callMaster(w, gulmv1.AdminServiceClient.ReplaceServer, req)
	}
	w.log.Info("operator admits a disk", "server", name, "err", err)
	return false
}

// unreplacedDisk names a server whose empty disk is the only defect of the cluster.
func (w *room) unreplacedDisk() string {
	if len(w.defects.list()) > 1 {
		return ""
	}
	return w.defects.wiped()
}
