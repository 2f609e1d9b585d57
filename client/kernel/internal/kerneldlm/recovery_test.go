package kerneldlm

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"time"
)

// say writes lines about a lockspace to the kernel's log. The caller holds mu.
func (m *machine) say(name string, lines ...string) {
	for _, line := range lines {
		m.log = append(m.log, "dlm: "+name+": "+line)
	}
}

// tell is a write to sysfs. The caller holds mu.
func (m *machine) tell(name, key, value string) {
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
		case !d.running || d.slots && d.status != 0:
		case d.status == 0:
			m.say(name, "dlm_recover_members 2 nodes", "dlm_recover_members error -4")
		default:
			m.say(name, "dlm_recover_members_wait error -4")
		}
		d.running, d.status = false, 0
		d.starts++
	case key == "control" && value == "1":
		if d.running {
			t.Errorf("node %d: %s: started while it runs", m.number, name)
		}
		if m.w.onStart != nil {
			m.w.onStart()
		}
		d.running, d.list = true, nil
		d.starts++
		nodes := cluster + "/spaces/" + name + "/nodes"
		fresh := map[int]bool{}
		for dir := range m.dirs {
			if path.Dir(dir) == nodes {
				n, _ := strconv.Atoi(path.Base(dir))
				d.list = append(d.list, n)
				fresh[n] = m.fresh[dir]
				delete(m.fresh, dir)
			}
		}
		slices.Sort(d.list)
		m.w.checkStart(m, name, d)
		m.say(name, fmt.Sprint("dlm_recover ", d.starts))
		m.changeMembers(name, d, fresh)
		go m.recover(name, d, d.starts)
	}
}

// checkStart reports members that run with another list. The caller holds mu.
func (w *world) checkStart(m *machine, name string, d *dlm) {
	for _, n := range d.list {
		other := w.machines[n]
		if o := other.spaces[name]; o != nil && !other.dead && o.running && !slices.Equal(o.list, d.list) {
			w.t.Errorf("node %d starts %s with %v while node %d runs with %v", m.number, name, d.list, n, o.list)
		}
	}
}

// changeMembers is the first step of a recovery, which no stop interrupts. The caller holds mu.
func (m *machine) changeMembers(name string, d *dlm, fresh map[int]bool) {
	for n, old := range d.members {
		if slices.Contains(d.list, n) && !fresh[n] {
			continue
		}
		delete(d.members, n)
		needsReport := old.dlm != nil && old.dlm.withdrawn && max(m.minor, old.machine.minor) >= 19 // else GFS2 has asked for the replay
		dirty := old.dlm != nil && old.dlm.used && (needsReport || !old.dlm.left && old.dlm.asked != "leaving")
		if now, ok := m.peers[n]; ok && now == old.seq && !slices.Contains(d.releaseRecover, n) {
			if dirty && d.used { // a new mount recovers what all others have left
				m.w.t.Errorf("node %d: %s: node %d has failed and is removed as if it had left", m.number, name, n)
			}
			continue
		}
		if !d.slots || !old.slot {
			m.w.t.Errorf("node %d: %s: failure of node %d reported without a valid slot", m.number, name, n)
		}
		if old.dlm != nil && old.dlm.left && !old.dlm.withdrawn && !old.machine.dead {
			m.w.t.Errorf("node %d: %s: node %d has left and is reported as failed", m.number, name, n)
		}
		d.failed = append(d.failed, n)
	}
	d.releaseRecover = nil
	for _, n := range d.list {
		if _, ok := d.members[n]; !ok {
			d.members[n] = &joined{seq: m.peers[n], machine: m.w.machines[n], dlm: m.w.machines[n].spaces[name]}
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
func (m *machine) recover(name string, d *dlm, start int) {
	for _, s := range stages {
		for wait := time.Millisecond; ; wait = min(2*wait, 100*time.Millisecond) {
			m.w.mu.Lock()
			over := d.starts != start || m.dead
			if !over && len(m.abandons) > 0 && m.abandons[0] == s {
				m.abandons, over = m.abandons[1:], true
				m.say(name, fmt.Sprint("do_ls_recovery ", start, " error -105"))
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
func (m *machine) pass(name string, d *dlm, s stage) bool {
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
	}
	d.used = d.used || s.gives == 0x40
	return true
}
