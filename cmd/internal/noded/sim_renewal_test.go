package noded

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/servertest"
)

// Here the operator brings lock servers with empty disks into the cluster. Such a disk counts as a defect until it has a vote.

// replaceDiskStep empties the data directory of a lock server.
func (w *room) replaceDiskStep(s step) bool {
	name := w.anyServer(s)
	return w.renewServer(s, name, func() {
		if w.cluster.WipeServer(name); !strings.Contains(w.settings, "replace_servers") {
			w.checkRefused(name, 0, 2*time.Second)
		}
	})
}

// rollBackDiskStep starts a lock server with a copy of its data directory from before its last start. The operator empties it later.
func (w *room) rollBackDiskStep(s step) bool {
	length, name := anyOrder(s.rnd, time.Second, 30*time.Second), w.anyServer(s)
	return w.renewServer(s, name, func() {
		old := w.cluster.CopyDisk(name)
		if w.crashServer(name, 0) && w.within(w.expiry(), w.serversAgree) {
			release, applied := w.power.hold(serverOn(name)), w.appliedIndex() // the server may be the master
			w.cluster.KillServer(name)
			w.cluster.SwapDisk(name, old.PutInto(w.cluster.CopyDisk(name)))
			release()
			w.hit("old disk started")
			w.checkRefused(name, applied, length)
		}
		w.cluster.WipeServer(name)
	})
}

// checkRefused waits, and fails the test if a lock server has learned an entry after an index, although its disk is not admitted.
func (w *room) checkRefused(name string, index uint64, length time.Duration) {
	if timing.Sleep(w.ctx, length) {
		if s := w.cluster.Server(name); s != nil && s.Status().AppliedIndex > index && !w.operator.hasErred.Load() {
			w.stuck("%s has applied entry %d with a disk that is not admitted", name, s.Status().AppliedIndex)
		}
		w.hit("disk refused")
	}
}

// readdServerStep removes lock servers from the configuration, and later adds them with empty data directories. It does not wait for
// earlier changes. Two servers are no valid configuration, and a witness would lose its entry as a node.
func (w *room) readdServerStep(s step) bool {
	if len(w.servers) < 3 || w.witness || !w.hasSoundDisks() {
		return false
	}
	if len(w.servers) > 3 && len(w.defects.wiped()) == 0 && s.choices%5 >= 2 {
		w.swapServer(s)
		return true
	}
	names := []string{w.anyServer(s)}
	if len(w.servers) == 3 || len(w.servers) == 5 && s.rnd.IntN(2) == 0 {
		names = append(names, oneOf(s.rnd, without(w.servers, names...)...))
	}
	if len(without(names, w.defects.wiped()...)) < len(names) {
		return false
	}
	w.log.Info("servers are to be removed", "servers", names)
	w.admitAfter(s, names, func() {
		for _, name := range names {
			defer w.removeServer(name, func(files ccs.Source) (ccs.Source, error) { return ccs.RemoveServers(files, names...) })()
		}
		w.addServers(s.rnd, names)
	})
	return true
}

// swapServer makes one lock server a spare, and lets that take the place of another in one change. That one returns later.
func (w *room) swapServer(s step) {
	old := w.anyServer(s)
	spare := oneOf(s.rnd, without(w.servers, old)...)
	w.admitAfter(s, []string{spare, old}, func() {
		w.removeServer(spare, func(files ccs.Source) (ccs.Source, error) { return ccs.RemoveServers(files, spare) })()
		defer w.removeServer(old, func(files ccs.Source) (ccs.Source, error) {
			files, err := ccs.AddServers(files, spare)
			if err != nil {
				return files, err
			}
			return ccs.RemoveServers(files, old)
		})()
		w.hit("spare has taken over")
		w.addServers(s.rnd, []string{old})
	})
}

// removeServer repeats a change until a lock server is removed, and wipes that. It stays down until the result is called.
func (w *room) removeServer(name string, change func(ccs.Source) (ccs.Source, error)) (start func()) {
	for !w.isRemoved(name) && timing.Sleep(w.ctx, time.Second) {
		w.configure(change)
	}
	defer w.cluster.WipeServer(name)
	return w.power.hold(serverOn(name))
}

// addServers adds lock servers in one change of the configuration, and returns when the operator is ready to start them.
func (w *room) addServers(rnd *rand.Rand, names []string) {
	for !w.isListed(names[0]) && timing.Sleep(w.ctx, anyOrder(rnd, time.Second/2, 20*time.Second)) {
		w.configure(func(files ccs.Source) (ccs.Source, error) { return ccs.AddServers(files, names...) })
	}
	timing.Sleep(w.ctx, oneOf(rnd, 0, anyOrder(rnd, time.Second, time.Minute)))
}

// startFounders starts the first lock servers with files that name no others. The result adds the others beside the steps, which
// counts as the first fault.
func (w *room) startFounders() (grow func()) {
	c, later := w.cluster, w.servers[w.founders:]
	all := c.Config.Source()
	c.Edit(func(files ccs.Source) (ccs.Source, error) {
		for _, name := range later {
			files.Cluster = bytes.Replace(files.Cluster, fmt.Appendf(nil, ", %q", name), nil, 1)
		}
		return files, nil
	})
	c.StartAll()
	c.UseFiles(all)

	var releases []func()
	for _, name := range later {
		releases = append(releases, w.power.hold(serverOn(name)))
	}
	return func() {
		rnd := w.seed.Rand("growth")
		w.harm.faultAt = time.Now()
		w.admitAfter(step{choices: rnd.Uint64(), rnd: rnd}, later, func() {
			w.addServers(rnd, later)
			w.hit("cluster grown")
			for _, release := range releases {
				release()
			}
		})
	}
}

// isListed reports whether there is a master whose configuration has a lock server.
func (w *room) isListed(name string) (listed bool) {
	if master := w.cluster.Server(w.cluster.Master()); master != nil {
		master.View(func(st *servertest.State) { listed = slices.Contains(st.Configuration().Servers, name) })
	}
	return listed
}

// isRemoved reports whether there is a master that has forgotten the disk and the vote of a lock server.
func (w *room) isRemoved(name string) (removed bool) {
	master := w.cluster.Server(w.cluster.Master())
	if master == nil || slices.ContainsFunc(master.Status().Peers, func(p servertest.ReplicaPeerStatus) bool { return p.Name == name }) {
		return false
	}
	master.View(func(st *servertest.State) { removed = !st.Disks().Has(name) })
	return removed
}

// renewServer lets wipe take the disk of a lock server, if a majority with sound disks remains.
func (w *room) renewServer(s step, name string, wipe func()) bool {
	if !w.hasSoundDisks() {
		return false
	}
	wiped := w.defects.wiped()
	remaining := without(without(w.serversInStep(), wiped...), name)
	if len(remaining) <= len(w.servers)/2 || slices.Contains(wiped, name) {
		return false
	}
	if len(remaining) < len(w.servers)-1 {
		w.hit("disk wiped beside a missing server")
	}
	w.log.Info("disk wiped", "server", name)
	w.admitAfter(s, []string{name}, wipe)
	return true
}

// admitAfter runs prepare beside the following steps, and then lets the operator admit the empty disks of these lock servers.
// For even choices their catch-up is interrupted.
func (w *room) admitAfter(s step, names []string, prepare func()) {
	w.power.mu.Lock()
	w.power.renewed = true
	w.power.mu.Unlock()
	prepared := make(chan struct{})
	for _, name := range names {
		repair := w.damage(&defect{at: []string{name}, lasts: true, emptyDisk: true, undo: func() {}})
		pause, interruption := anyOrder(s.rnd, time.Second, 20*time.Second), anyOrder(s.rnd, time.Second, time.Minute)
		w.running.Go(func() {
			if <-prepared; s.choices%2 == 0 {
				w.running.Go(func() { w.interruptCatchUp(name, interruption) })
			}
			for ; timing.Sleep(w.ctx, pause); pause = 2 * time.Second {
				if w.admitDisk(name) {
					w.hit("new disk admitted")
					repair()
					return
				}
			}
		})
	}
	w.running.Go(func() {
		defer close(prepared)
		prepare()
	})
}

// interruptCatchUp cuts a server off from the others as soon as its new disk has got its first data.
func (w *room) interruptCatchUp(name string, length time.Duration) {
	net := w.cluster.Net
	defer w.damage(&defect{
		what: "links delayed", at: []string{name}, lasts: true, apply: func() { net.SetRoundTrip(20*ms, name) }, undo: func() { net.SetRoundTrip(0, name) },
	})()
	for slices.Contains(w.defects.wiped(), name) && timing.Sleep(w.ctx, 5*ms) {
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
	votes := func(p servertest.ReplicaPeerStatus) bool { return p.Name == name && p.Voter }
	if s, m := server.Status(), master.Status(); s.AppliedIndex > 0 && !s.Doubtful && slices.ContainsFunc(m.Peers, votes) {
		return w.within(2*w.expiry(), func() bool { // until it is committed, the next master may drop that vote
			now := master.Status()
			return now.Term == m.Term && now.CommitIndex >= m.LastIndex
		})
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

// unreplacedDisk names the servers whose empty disks are the only defects of the cluster.
func (w *room) unreplacedDisk() string {
	wiped := w.defects.wiped()
	if len(w.defects.list()) > len(wiped) {
		return ""
	}
	return strings.Join(wiped, " and ")
}
