package noded

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"lock_gulmd/client"
	kerneldlm "lock_gulmd/client/kernel"
	"lock_gulmd/server/gulmtest"
)

// gfs2 is a file system on a lockspace. It knows of other machines only through the members that its node daemon has listed, so the
// disk sees it if those are wrong. The mutex of the kernels guards it.
type gfs2 struct {
	app *app
	rnd *rand.Rand
	// isFirst: it is replaying all journals. isMounted: it has its journal.
	isFirst, isMounted bool
	isReplaying        bool
	hasWithdrawn       bool
	// dirty has the journals of failed members. No new lock is used until they are replayed.
	dirty  map[int]bool
	glocks []*glock
	// users counts the threads that an unmount waits for.
	users int
}

// glock is a lock that stays cached until another machine wants it.
type glock struct {
	name lockName
	// resource is its name in the DLM.
	resource string
	// granted and requested are its modes in the DLM. needed is that of a process which waits, and otherwise NL.
	granted, requested, needed client.Mode
	// mustGo: another machine wants it, or the caches are dropped.
	mustGo bool
	// isEvicted: it is to be unlocked, and not only converted.
	isEvicted bool
	wire      lkb
}

// newGlocks returns a resource group, and inodes in two ranges. One of them has an iopen lock.
func newGlocks() (all []*glock) {
	const inode, resourceGroup, iopen = 2, 3, 5
	for i, id := range [][2]int{{inode, 0x1000}, {inode, 0x1001}, {resourceGroup, 0x11}, {inode, 0x1002}, {iopen, 0x1002}, {inode, 0x1200}, {inode, 0x1201}} {
		all = append(all, &glock{name: lockName{mountedSpace, string(rune('a' + i))}, resource: fmt.Sprintf("%8x%16x", id[0], id[1])})
	}
	return all
}

// mountInKernel is mount(8), the processes that use the file system, and umount(8).
func (w *room) mountInKernel(u *app) {
	k := u.machine.kernel
	defer context.AfterFunc(u.ask, k.wake)()
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.pause(u.ask, time.Until(k.repairedAt)) {
		return
	}
	if !k.await(func() bool { return k.space == nil || u.ask.Err() != nil }) || u.ask.Err() != nil {
		return
	}
	s := k.join(u)
	if s == nil {
		w.hit("mount refused")
		return
	}
	if s.takeJournal() {
		w.hit("mounted with dlm_master " + w.dlmMaster)
		s.use()
	}
	if u.machine.ctx.Err() == nil {
		s.unmount()
	}
}

// join returns nil if the kernel or the node daemon rejects the mount.
func (k *simKernel) join(u *app) *lockspace {
	if k.number == 0 {
		return nil
	}
	s := &lockspace{simKernel: k, members: map[int]*member{}, withdrawals: map[int]bool{}}
	s.gfs2 = gfs2{app: u, rnd: k.room.seed.Rand(u.name), dirty: map[int]bool{}, glocks: newGlocks()}
	k.space, k.dirs[dlmSpace], k.dirs[gfs2Dir], k.dirs[gfs2Dir+"/lock_module"] = s, 1, 1, 1
	k.files[gfs2Dir+"/withdraw"], k.files[gfs2Dir+"/fsname"] = "0", "sim:"+mountedSpace
	if k.isNew {
		k.files[gfs2Dir+"/tune/withdraw_helper_timeout"] = "5"
	}
	if k.room.managesLocks() {
		s.master = newMasterLink(s)
	}
	if !s.ask("joining", "online") || k.space != s {
		return nil
	}
	return s
}

func (s *lockspace) holder() gulmtest.Holder { return s.machine.holder(s.app.name) }

func (s *lockspace) disk() *gulmtest.Disk { return s.room.apps.fs }

func (s *lockspace) isEnding() bool { return s.app.ask.Err() != nil }

// isSettled reports whether all members have recovered with the same list, and have no journal left to replay.
func (s *lockspace) isSettled() bool {
	return s.isRecovered && s.all(func(o *lockspace) bool {
		return s.reaches(o.simKernel) && o.isRecovered && slices.Equal(o.list, s.list) && !o.isFirst && (!o.isMounted || len(o.dirty) == 0)
	})
}

// takeJournal replays all journals if no other member has mounted. It returns false if the mount is given up.
func (s *lockspace) takeJournal() bool {
	if !s.await(func() bool { return s.isEnding() || s.isSettled() }) || s.isEnding() {
		return false
	}
	s.isFirst = s.all(func(o *lockspace) bool { return !o.isMounted })
	s.disk().Mounted(s.holder(), s.slot-1, s.isFirst)
	clear(s.dirty)
	for jid := 0; s.isFirst && jid < fsJournals; jid++ {
		if !s.replay(jid) {
			return false
		}
	}
	s.isFirst, s.isMounted = false, true
	s.files[gfs2Dir+"/fsname"] += "." + strconv.Itoa(s.slot-1)
	return true
}

// replay returns false if the boot ends.
func (s *lockspace) replay(jid int) bool {
	return s.disk().BeginReplay(s.holder(), jid, "") == nil && s.pause(s.machine.ctx, 20*ms) && s.disk().EndReplay(s.holder(), jid, true) == nil
}

// use returns when the processes have ended, or the file system has withdrawn.
func (s *lockspace) use() {
	threads := []func(){s.replayJournals, s.openFiles}
	for pid := range uint32(2) {
		threads = append(threads, func() { s.lockRanges(1 + pid) }, func() { s.serve(3 + pid) })
	}
	for _, g := range s.glocks {
		threads = append(threads, func() { s.keep(g) })
	}
	for _, thread := range threads {
		s.users++
		s.spawn(func() {
			thread()
			s.users--
		})
	}
	s.changed.Broadcast()
	if s.await(s.isEnding) && s.app.fails.Load() {
		s.withdraw()
	}
	s.await(func() bool { return s.users == 0 })
}

// openFiles needs the locks that the steps name, and others at random.
func (s *lockspace) openFiles() {
	for s.pause(s.app.ask, anyOrder(s.rnd, 50*ms, 3*time.Second)) && !s.isEnding() {
		g := oneOf(s.rnd, s.glocks...)
		g.needed = max(g.needed, oneOf(s.rnd, client.PR, client.PR, client.EX))
		for len(s.app.wants) > 0 {
			l := <-s.app.wants
			s.glocks[slices.IndexFunc(s.glocks, func(g *glock) bool { return g.name == l })].needed = client.EX
		}
	}
}

func (s *lockspace) dropCaches() {
	for _, g := range s.glocks {
		g.mustGo, g.isEvicted = g.granted != client.NL, true
	}
	s.changed.Broadcast()
}

// keep takes a lock when it is needed, and gives it up when it is wanted.
func (s *lockspace) keep(g *glock) {
	hasWork := func() bool {
		return g.needed != client.NL || g.granted != client.NL && (g.mustGo || s.isWantedByPeer(g))
	}
	for s.await(func() bool { return s.isEnding() || hasWork() }) && !s.isEnding() {
		if g.granted != client.NL && (g.needed == client.NL || g.needed > g.granted) { // a conversion from PR to EX could deadlock
			s.giveUp(g)
		}
		if mode := g.needed; mode > g.granted && !s.acquire(g, mode) {
			break
		}
		if g.needed == client.EX && g.granted == client.EX {
			s.room.noteGrant(s.app, g.name)
			_ = s.disk().Record(s.holder(), s.slot-1, g.name.String(), gulmtest.EX) // it fails with the machine
		}
		if g.needed <= g.granted {
			g.needed = client.NL
		}
	}
	if s.machine.ctx.Err() == nil && !s.app.fails.Load() {
		g.isEvicted = true
		s.giveUp(g)
	}
}

// acquire returns false if the boot or the mount ends first. A request that is left behind ends with the lockspace.
func (s *lockspace) acquire(g *glock, mode client.Mode) bool {
	isUsable := func() bool { return s.isRecovered && len(s.dirty) == 0 && g.granted == mode }
	if g.requested, g.mustGo = mode, false; s.master != nil {
		s.master.request(g)
	} else {
		isUsable = func() bool { return s.isSettled() && s.isFreeAtPeers(g) }
	}
	s.changed.Broadcast()
	if !s.await(func() bool { return s.isEnding() || isUsable() }) || s.isEnding() {
		return false
	}
	g.granted, g.requested = mode, client.NL
	s.noteHolder(s.holder(), g.name.String(), mode == client.EX)
	return true
}

func (s *lockspace) noteHolder(h gulmtest.Holder, resource string, exclusive bool) {
	mode := gulmtest.PR
	if exclusive {
		mode = gulmtest.EX
	}
	s.grants++
	s.disk().Granted(h, resource, mode, s.grants)
}

func (s *lockspace) giveUp(g *glock) {
	_ = s.disk().Flush(s.holder(), s.slot-1, g.name.String()) // it fails with the machine
	s.disk().Released(s.holder(), g.name.String())
	if s.master != nil {
		s.master.release(g, g.isEvicted || s.rnd.IntN(4) == 0)
	}
	g.granted, g.mustGo, g.isEvicted = client.NL, false, false
	s.changed.Broadcast()
}

func conflict(a, b client.Mode) bool { return min(a, b) != client.NL && max(a, b) == client.EX }

func (s *lockspace) isFreeAtPeers(g *glock) bool {
	i := slices.Index(s.glocks, g)
	return s.all(func(o *lockspace) bool { return o == s || !conflict(o.glocks[i].granted, g.requested) })
}

func (s *lockspace) isWantedByPeer(g *glock) bool {
	if s.master != nil || !s.isSettled() {
		return false
	}
	i := slices.Index(s.glocks, g)
	return !s.all(func(o *lockspace) bool { return o == s || !conflict(o.glocks[i].requested, g.granted) })
}

// replayJournals takes turns with the other members, as the lock of a journal makes it.
func (s *lockspace) replayJournals() {
	mayReplay := func() bool {
		return len(s.dirty) > 0 && s.isRecovered && s.all(func(o *lockspace) bool { return !o.isReplaying })
	}
	for s.await(func() bool { return s.isEnding() || mayReplay() }) && !s.isEnding() {
		jid := slices.Min(slices.Collect(maps.Keys(s.dirty)))
		s.isReplaying = true
		if isFree := s.all(func(o *lockspace) bool { return !o.isMounted || o.slot-1 != jid }); isFree && !s.replay(jid) {
			return
		}
		s.room.hit("journal replayed")
		s.isReplaying = false
		s.all(func(o *lockspace) bool { delete(o.dirty, jid); return true })
		delete(s.dirty, jid)
		s.changed.Broadcast()
	}
}

// withdraw leaves the journal dirty. Before Linux 6.19 the file system asks the others for the replay itself.
func (s *lockspace) withdraw() {
	s.disk().Withdrew(s.holder(), s.slot-1)
	s.repairedAt = time.Now().Add(oneOf(s.rnd, 0, upTo(s.rnd, 10_000)))
	s.isMounted, s.hasWithdrawn, s.files[gfs2Dir+"/withdraw"] = false, true, "1"
	s.uevents = append(s.uevents, kerneldlm.Event{Action: "offline", Path: gfs2Dir[len("/sys"):]})
	if s.changed.Broadcast(); s.isNew {
		return
	}
	for _, k := range s.byNumber {
		if o := k.space; o != nil && o.members[s.number] != nil && o.members[s.number].space == s {
			o.dirty[s.slot-1] = true
		}
	}
}

func (s *lockspace) unmount() {
	var env []string
	if s.isMounted {
		s.disk().Unmounted(s.holder(), s.slot-1)
	} else if s.hasWithdrawn && s.isNew {
		env = []string{"RELEASE_RECOVER=1"}
	}
	s.isMounted = false
	s.ask("leaving", "offline", env...)
}
