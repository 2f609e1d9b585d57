package dlm

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/machine"
)

// TestCentral_LVMCountsHosts: lvmlockd takes all entries in nodes but one for other hosts. The kernel is still started with all members.
func TestCentral_LVMCountsHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWorld(t, 3).machines[2]
		c, err := New(Config{Node: "n2", RunDir: m.runDir, Kernel: m})
		if err != nil {
			t.Fatal(err)
		}
		c.servers, c.notes.Own = m, own{Number: 2, DLM: machine.DLMOfServers}
		if err := c.prepare(); err != nil {
			t.Fatal(err)
		}
		for name, alone := range map[string]int{"lvm_vg": 1, "data": 2} {
			m.spaces[name], m.dirs[lockspaces+"/"+name] = &dlm{members: map[int]*joined{}}, true
			c.notes.Lockspaces[name] = &spaceNote{Run: stopped}
			s := &space{Controller: c, name: name, note: c.notes.Lockspaces[name]}
			for i, step := range []struct {
				members []int
				entries int
			}{{[]int{1, 2}, alone}, {[]int{1, 2}, alone}, {[]int{1, 2, 3}, 3}, {[]int{1, 2}, alone}} {
				v := machine.View{Number: uint64(i + 1), Phase: machine.ViewStarting}
				for _, n := range step.members {
					v.Members = append(v.Members, machine.ViewMember{Number: n, Incarnation: 1})
				}
				if _, err := s.restart(t.Context(), v); err != nil {
					t.Fatal(err)
				}
				entries, _ := m.ReadDir(s.config() + "/nodes")
				if list := m.spaces[name].list; len(entries) != step.entries || !slices.Equal(list, step.members) {
					t.Errorf("%s, view %d: started with %v, entries %v", name, v.Number, list, entries)
				}
				if err := s.stop(); err != nil {
					t.Fatal(err)
				}
			}
		}
		time.Sleep(time.Second) // the kernel ends its recoveries
	})
}
