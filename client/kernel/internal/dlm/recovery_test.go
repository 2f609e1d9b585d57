package dlm

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"time"
)

// say writes lines about a lockspace to the kernel's log. The caller holds mu.
func (m *testMachine) say(name string, lines ...string) {
	for _, line := range lines {
		m.log = append(m.log, "dlm: "+name+": "+line)
	}
}

// tell is a write to sysfs. The caller holds mu.
func (m *testMachine) tell(name, key, value string) {
	t, d := m.w.t, m.spaces[name]
	switch {
	case key == "event_done":
		if d.asked == "" {
			t.Errorf("node %d: %s: surplus event_done", m.number, name)
		}
		if d.asked == "leaving" && d.running {
			t.Errorf("node %d: %s: left while it runs", m.number, name)
		}
		m.log = append(m.log, fmt.Sprintf("dlm: %s: group event done %s", name, value))
		if d.asked == "leaving" || value != "0" {
			d.left = true
			delete(m.spaces, name)
			delete(m.dirs, lockspaces+"/"+name)
		}
		d.asked = ""
		d.answers <- value
	case key == "control" && value == "0":
		switch {
		case !d.running || d.unread != nil || d.slots && d.status != 0:
		case d.status == 0:
			m.say(name, "dlm_recover_members 2 nodes", "dlm_recover_members error -4")
		default:
			m.say(name, "dlm_recover_members_wait error -4")
		}
		m.endRecovery(name, d, "interrupted")
		d.running, d.status = false, 0
		d.starts++
	case key == "control" && value == "1":
		if d.running {
			t.Errorf("node %d: %s: started while it runs", m.number, name)
		}
		if m.w.onStart != nil {
			m.w.onStart()
		}
		m.startRecovery(name, d)
	}
}

// startArgs is what a start takes from configfs. Only list and entries can be read there again.
type startArgs struct {
	number               int
	list                 []int
	entries              map[int]*joined
	fresh                map[int]bool
	gone, releaseRecover []int
}

// startRecovery hands the members to the kernel's thread, in place of a start that it has not read. The caller holds mu.
func (m *testMachine) startRecovery(name string, d *dlm) {
	d.starts++
	args := &startArgs{number: d.starts, entries: map[int]*joined{}, fresh: map[int]bool{}, gone: d.gone, releaseRecover: d.releaseRecover}
	for dir := range m.dirs {
		if path.Dir(dir) == cluster+"/spaces/"+name+"/nodes" {
			n, _ := strconv.Atoi(path.Base(dir))
			args.list, args.fresh[n] = append(args.list, n), m.fresh[dir]
			args.entries[n] = &joined{seq: m.peers[n], testMachine: m.w.machines[n], dlm: m.w.machines[n].spaces[name]}
			delete(m.fresh, dir)
		}
	}
	slices.Sort(args.list)
	discarded := d.unread
	d.running, d.list, d.unread, d.gone, d.releaseRecover = true, args.list, args, nil, nil
	m.w.checkStart(m, name, d)
	switch {
	case discarded != nil:
		for n := range d.members {
			if discarded.fresh[n] && args.entries[n] != nil && !args.fresh[n] {
				m.w.t.Errorf("node %d: %s: node %d has joined again and is taken for the former member", m.number, name, n)
			}
		}
	case m.w.lag == nil:
		m.readStart(name, d)
	default:
		time.AfterFunc(m.w.lag(m), func() { m.change(func() { m.readStart(name, d) }) })
	}
}

// readStart is the kernel's thread when it wakes up. It changes the members even after a stop. The caller holds mu.
func (m *testMachine) readStart(name string, d *dlm) {
	if m.dead || d.left {
		return
	}
	args := d.unread
	d.unread, d.recovery = nil, args.number
	m.say(name, fmt.Sprint("dlm_recover ", args.number))
	for n := range d.members {
		if m.minor >= 18 && args.entries[n] == nil && !slices.Contains(args.gone, n) {
			m.say(name, fmt.Sprint("remove member ", n, " invalid"), "dlm_recover_members error -14")
			m.endRecovery(name, d, "error -14")
			return
		}
	}
	m.changeMembers(name, d, args)
	if !d.running {
		m.say(name, "dlm_recover_members 2 nodes", "dlm_recover_members error -4")
		m.endRecovery(name, d, "interrupted")
		return
	}
	go m.recover(name, d, args.number)
}

// endRecovery logs why a recovery ends early, if there is one. The caller holds mu.
func (m *testMachine) endRecovery(name string, d *dlm, why string) {
	if d.recovery != 0 {
		m.say(name, fmt.Sprint("do_ls_recovery ", d.recovery, " ", why))
	}
	d.recovery = 0
}

// checkStart reports members that run with another list. The caller holds mu.
func (w *world) checkStart(m *testMachine, name string, d *dlm) {
	for _, n := range d.list {
		other := w.machines[n]
		if o := other.spaces[name]; o != nil && !other.dead && o.running && !slices.Equal(o.list, d.list) {
			w.t.Errorf("node %d starts %s with %v while node %d runs with %v", m.number, name, d.list, n, o.list)
		}
	}
}

// changeMembers is the first step of a recovery, which no stop interrupts. The caller holds mu.
func (m *testMachine) changeMembers(name string, d *dlm, args *startArgs) {
	for n, old := range d.members {
		if slices.Contains(args.list, n) && !args.fresh[n] {
			continue
		}
		delete(d.members, n)
		needsReport := old.dlm != nil && old.dlm.withdrawn && max(m.minor, old.testMachine.minor) >= 19 // else GFS2 has asked for the replay
		dirty := old.dlm != nil && old.dlm.used && (needsReport || !old.dlm.left && old.dlm.asked != "leaving")
		if now, ok := m.peers[n]; ok && now == old.seq && !slices.Contains(args.releaseRecover, n) {
			if dirty && d.used { // a new mount recovers what all others have left
				m.w.t.Errorf("node %d: %s: node %d has failed and is removed as if it had left", m.number, name, n)
			}
			continue
		}
		if hasSlot := d.slots && old.slot; !hasSlot && name != m.w.slotless {
			m.w.t.Errorf("node %d: %s: failure of node %d reported without a valid slot", m.number, name, n)
		}
		if old.dlm != nil && old.dlm.left && !old.dlm.withdrawn && !old.testMachine.dead {
			m.w.t.Errorf("node %d: %s: node %d has left and is reported as failed", m.number, name, n)
		}
		d.failed = append(d.failed, n)
	}
	for _, n := range args.list {
		if _, ok := d.members[n]; !ok {
			d.members[n] = args.entries[n]
		}
	}
}

// stage is a part of a recovery. It waits until the members have the status bits that it needs.
type stage struct {
	needs, gives uint64
	// lowest: only the member with the lowest number is asked.
	lowest bool
}

// The kernel asks every member once, forgets their slots, and has new ones when the lowest member has heard all.
var (
	askAll   = stage{gives: 1}
	assign   = stage{needs: 1, gives: 2}
	getSlots = stage{needs: 2, lowest: true}
	stages   = []stage{askAll, assign, getSlots, {needs: 1, gives: 4}, {needs: 4, gives: 0x40}, {needs: 0x40, gives: 0x80}}
)

// recover is the kernel's recovery after a start.
func (m *testMachine) recover(name string, d *dlm, start int) {
	for _, s := range stages {
		for wait := time.Millisecond; ; wait = min(2*wait, 100*time.Millisecond) {
			m.w.mu.Lock()
			over := d.starts != start || m.dead
			if !over && len(m.abandons) > 0 && m.abandons[0] == s {
				m.abandons, over = m.abandons[1:], true
				m.endRecovery(name, d, "error -105")
			}
			passed := !over && m.pass(name, d, s)
			m.w.mu.Unlock()
			if over {
				return
			}
			if passed {
				break
			}
			time.Sleep(wait)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// pass finishes a stage unless it has to wait. The caller holds mu.
func (m *testMachine) pass(name string, d *dlm, s stage) bool {
	low, asked := d.list[0] == m.number, d.list
	if s.lowest {
		asked = asked[:1]
	}
	for _, n := range asked {
		other := m.w.machines[n]
		o := other.spaces[name]
		if other.dead || !m.dirs[peerDir(n)] || m.w.isBroken(m.number, n) || o == nil || o.status&s.needs != s.needs {
			return false
		}
	}
	if low || s.gives != 2 && s.gives != 0x80 {
		d.status |= s.gives
	}
	switch {
	case s == askAll:
		d.slots = false
		m.say(name, "dlm_recover_members 2 nodes")
	case s == assign && low, s == getSlots && !low:
		d.slots = true
		for _, member := range d.members {
			member.slot = true
		}
		m.say(name, "generation 7 slots 2 1:1 2:2")
	case s.gives == 0x80:
		m.say(name, fmt.Sprint("dlm_recover ", d.starts, " generation 7 done: 9 ms"))
		d.recovery = 0
	}
	d.used = d.used || s.gives == 0x40
	return true
}
