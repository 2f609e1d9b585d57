package noded

import (
	"maps"
	"slices"
	"strconv"

	kerneldlm "lock_gulmd/client/kernel"
)

// Bits of recover_status.
const (
	statusMembers   = 0x01
	statusAllHeard  = 0x02
	statusDirectory = 0x04
	statusLocks     = 0x10
	statusDone      = 0x40
)

// lockspace is that of one mount in a kernel's DLM. The mutex of the kernels guards it.
type lockspace struct {
	*simKernel
	gfs2
	// asked is "joining" or "leaving" while the kernel waits for event_done.
	asked string
	id    uint32
	// starts grows with each stop and start. isRecovered: the newest start has ended, so locks may be used.
	starts               int
	running, isRecovered bool
	// wasInterrupted: the newest stop has ended a recovery.
	wasInterrupted bool
	status         int32
	list           []int
	members        map[int]*member
	// slot is one more than the number of its journal, 0 until it has one. hasSlots: it knows those of the members.
	slot     int
	hasSlots bool
	// withdrawals are the members that were removed with release_recover since the last start.
	withdrawals map[int]bool
	// master is nil unless the lock servers manage the locks.
	master *masterLink
}

// member is another lockspace as a start has added it.
type member struct {
	// space is nil for the master, and for one that had ended by then.
	space *lockspace
	// comm is the serial number of its entry in comms.
	comm int
	slot int
}

// ask sends a uevent, and waits for the answer. It returns false if the boot ends.
func (s *lockspace) ask(what, action string, env ...string) bool {
	s.asked = what
	s.say("%s the lockspace group...", what)
	s.uevents = append(s.uevents, kerneldlm.Event{Action: action, Path: "/kernel/dlm/" + mountedSpace, Env: env})
	s.changed.Broadcast()
	return s.await(func() bool { return s.asked == "" })
}

// tell is a write to sysfs.
func (s *lockspace) tell(key, value string) {
	switch {
	case key == "id":
		id, _ := strconv.ParseUint(value, 10, 32) // a wrong one shows in the first request
		s.id = uint32(id)
	case key == "event_done":
		s.finishEvent(value)
	case key == "control" && value == "0":
		s.stop()
	case key == "control" && s.running:
		s.fault("started while it runs")
	case key == "control":
		s.start()
	}
}

func (s *lockspace) finishEvent(result string) {
	if s.asked == "" || s.asked == "leaving" && s.running {
		s.fault("event_done while it waits for %q, and runs: %v", s.asked, s.running)
	}
	s.say("group event done %s", result)
	if s.asked == "leaving" || result != "0" {
		s.starts++
		s.space = nil
		s.remove(dlmSpace)
		s.remove(gfs2Dir)
		s.master.disconnect()
	}
	s.asked = ""
}

func (s *lockspace) stop() {
	if s.running && !s.isRecovered {
		if s.status == 0 {
			s.say("dlm_recover_members 2 nodes")
			s.say("dlm_recover_members error -4")
		} else if !s.hasSlots {
			s.say("dlm_recover_members_wait error -4")
		}
		s.say("do_ls_recovery %d interrupted and should be queued to run again", s.starts)
	}
	if s.running {
		s.wasInterrupted = !s.isRecovered
	}
	s.starts++
	s.running, s.isRecovered, s.status = false, false, 0
}

func (s *lockspace) start() {
	s.starts++
	s.running, s.list = true, nil
	for _, name := range s.below(dlmNodes) {
		number, _ := strconv.Atoi(name) // the daemon writes only numbers
		s.list = append(s.list, number)
	}
	slices.Sort(s.list)
	s.say("dlm_recover %d", s.starts)
	s.changeMembers()

	start := s.starts
	s.spawn(func() {
		finish := s.recoverWithPeers
		if s.master != nil {
			finish = s.master.recover
		}
		if finish(start) {
			s.say("dlm_recover %d generation 7 done: 9 ms", start)
			s.isRecovered = true
		}
	})
}

// changeMembers tells the file system of each removed member whose entry in comms is gone or new. That is all it learns of a failure.
func (s *lockspace) changeMembers() {
	for _, number := range slices.Sorted(maps.Keys(s.members)) {
		old := s.members[number]
		if slices.Contains(s.list, number) && !s.fresh[number] {
			continue
		}
		delete(s.members, number)
		switch {
		case s.master != nil && number == masterNumber:
			s.master.isReplaced = true
		case s.commOf(number) == old.comm && !s.withdrawals[number]:
		case !s.hasSlots || old.slot == 0:
			s.fault("the failure of member %d is reported without a valid slot", number)
		default:
			s.dirty[old.slot-1] = true
		}
	}
	for _, number := range s.list {
		if s.members[number] == nil {
			m := &member{comm: s.commOf(number)}
			if k := s.byNumber[number]; k != nil {
				m.space = k.space
			}
			s.members[number] = m
		}
	}
	clear(s.fresh)
	clear(s.withdrawals)
}

// all reports whether something holds for the lockspaces of all members, including this one.
func (s *lockspace) all(such func(*lockspace) bool) bool {
	for number, m := range s.members {
		if isMaster := s.master != nil && number == masterNumber; !isMaster && (m.space == nil || !such(m.space)) {
			return false
		}
	}
	return true
}

// awaitStage waits for a stage of a recovery, and returns false if that is stopped.
func (s *lockspace) awaitStage(start int, ok func() bool) bool {
	s.changed.Broadcast()
	return s.await(func() bool { return s.starts != start || ok() }) && s.starts == start
}

// recoverWithPeers asks every member, forgets their slots, and has new ones when the lowest member has heard all.
func (s *lockspace) recoverWithPeers(start int) bool {
	allHave := func(status int32) func() bool {
		return func() bool {
			return s.all(func(o *lockspace) bool {
				return s.reaches(o.simKernel) && o.space == o && s.commOf(o.number) != 0 && o.status&status == status
			})
		}
	}
	pass := func(ok func() bool) bool { return s.pause(s.machine.ctx, 2*ms) && s.awaitStage(start, ok) }
	if !pass(allHave(0)) {
		return false
	}
	s.forgetSlots()
	lowest := s.members[s.list[0]].space
	if lowest == s {
		if !pass(allHave(statusMembers)) {
			return false
		}
		s.assignSlots()
	}
	if !pass(func() bool { return s.reaches(lowest.simKernel) && lowest.status&statusAllHeard != 0 }) {
		return false
	}
	s.takeSlots(func(_ int, m *member) int { return m.space.slot })
	if s.status |= statusDirectory; !pass(allHave(statusDirectory)) {
		return false
	}
	if s.status |= statusLocks | statusDone; !pass(allHave(statusDone)) {
		return false
	}
	if lowest == s { // the next bit says that all members have finished a stage
		s.status |= (statusDirectory | statusLocks | statusDone) << 1
	}
	return true
}

func (s *lockspace) forgetSlots() {
	s.status, s.hasSlots = s.status|statusMembers, false
	s.say("dlm_recover_members 2 nodes")
}

func (s *lockspace) assignSlots() {
	for _, number := range s.list {
		joiner := s.members[number].space
		for slot := 1; joiner.slot == 0; slot++ {
			if s.all(func(o *lockspace) bool { return o.slot != slot }) {
				joiner.slot = slot
			}
		}
	}
	s.status |= statusAllHeard
}

func (s *lockspace) takeSlots(slotOf func(int, *member) int) {
	for number, m := range s.members {
		m.slot = slotOf(number, m)
	}
	s.hasSlots = true
	s.say("generation 7 slots 2 1:1 2:2")
}

// hasLostSlot reports whether a member has failed before this kernel has finished a recovery with it.
func (s *lockspace) hasLostSlot() bool {
	return s.wasInterrupted && !s.all(func(o *lockspace) bool { return o.machine.ctx.Err() == nil && !o.hasWithdrawn })
}
