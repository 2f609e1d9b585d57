//go:build e2e

package dlm

import (
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/machine"
)

const (
	someVolume = "2EA069A21E2144F4AEB5430A531A77D0"
	someArray  = "c0228da4-5325-7742-87e9-89cf96b6b8f0"
)

// evidence is what a kernel shows of the user of a lockspace.
type evidence struct {
	name, thread       string
	device, fileSystem bool
	// slotless is the truth.
	slotless bool
}

// showOn makes a kernel show it. The caller holds mu.
func (e evidence) showOn(m *testMachine) {
	m.dirs["/proc"], m.dirs["/proc/1"], m.dirs["/proc/77"], m.files["/proc/77/comm"] = true, true, true, e.thread
	m.dirs[miscDevices+"/dlm_"+e.name] = e.device
	if e.fileSystem {
		m.dirs[gfs2+"/c:"+e.name] = true
	}
}

// inAssignment returns a world in which node 2 has forgotten the slots, since nodes 1 and 3 do not reach each other.
func inAssignment(t *testing.T, e evidence) *world {
	t.Helper()
	w := newWorld(t, 4)
	if e.slotless {
		w.slotless = e.name
	}
	w.startAll()
	for n := 1; n <= 4; n++ {
		m := w.machines[n]
		m.change(func() { e.showOn(m) })
		m.mount(e.name)
	}
	time.Sleep(2 * time.Second)
	w.breakAtStart()
	w.machines[4].umount(e.name)
	time.Sleep(time.Second)
	return w
}

func TestSlotless_FailureInAssignment(t *testing.T) {
	for what, e := range map[string]evidence{
		"OCFS2":                       {name: someVolume, thread: "ocfs2dc-" + someVolume, slotless: true},
		"lvmlockd":                    {name: "lvm_vg", device: true, slotless: true},
		"only the name of LVM":        {name: "lvm_vg"},
		"only the name of OCFS2":      {name: someVolume, thread: "ocfs2dc-" + someVolume[:31] + "1"},
		"truncated name of a thread":  {name: someVolume, thread: "ocfs2dc-" + someVolume[:7]},
		"process named like a thread": {name: "A", thread: "ocfs2dc-A"},
		"GFS2 named like an OCFS2":    {name: someVolume, thread: "ocfs2dc-" + someVolume, fileSystem: true},
		"GFS2 with an application":    {name: "lvm_vg", device: true, fileSystem: true},
		"array with an application":   {name: someArray, device: true},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := inAssignment(t, e)
				f := w.startFencing()
				w.machines[3].crash()
				if !e.slotless {
					w.checkFenced(f, 2)
					return
				}
				w.checkFenced(f)
				w.machines[2].checkReplayed(e.name, 3)
				w.boot(3).start()
				w.setPath(1, 3, false)
				w.machines[3].mount(e.name)
				w.checkMembers(e.name, 1, 2, 3)
			})
		})
	}
}

// TestSlotless_BrokenPath: no heartbeat keeps the master from fencing one end, even after a restart without the evidence.
func TestSlotless_BrokenPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := inAssignment(t, evidence{name: "a", device: true, slotless: true})
		m := w.machines[2]
		m.change(func() { evidence{name: "a"}.showOn(m) })
		m.restartDaemon()
		w.checkFenced(w.startFencing(), 3)
		w.checkMembers("a", 1, 2)
		m.checkReplayed("a", 3)
	})
}

func TestSlotless_NotNotedBeforeTheJoin(t *testing.T) {
	withSpace(t, func(t *testing.T, m *testMachine, s *space, _ machine.View) {
		t.Helper()
		evidence{name: "a", device: true}.showOn(m)
		for _, joining := range []bool{true, false} {
			s.note.Joining = joining
			if err := s.noteSlotless(); err != nil || s.note.Slotless == joining {
				t.Errorf("joining %v, slotless %v: %v", joining, s.note.Slotless, err)
			}
		}
	})
}

// TestController_randomSlotless: a lockspace without slots shares the entries in comms with one that needs them.
func TestController_randomSlotless(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		t.Helper()
		w := newWorld(t, 4)
		w.slotless, w.onBoot = "b", evidence{name: "b", device: true}.showOn
		for _, m := range w.machines {
			w.onBoot(m)
		}
		w.runRandom(seed)
	})
}

func TestSlotless_OneScanPerView(t *testing.T) {
	withSpace(t, func(t *testing.T, m *testMachine, s *space, v machine.View) {
		t.Helper()
		s.name = someVolume
		noError(t, s.noteSlotless())
		evidence{name: someVolume, thread: "ocfs2dc-" + someVolume}.showOn(m)
		for _, isNewView := range []bool{false, true} {
			if err := s.noteSlotless(); err != nil || s.note.Slotless != isNewView {
				t.Errorf("new view %v, thread found %v: %v", isNewView, s.note.Slotless, err)
			}
			s.onView(v)
		}
	})
}
