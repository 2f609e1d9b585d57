package dlm

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestStorage_LegsByRole gives each disk as "NAME SLOT STATE". The stories diverged and mirror of kernel.sh have real arrays.
func TestStorage_LegsByRole(t *testing.T) {
	const uuid, dir = "c0228da4-5325-7742-87e9-89cf96b6b8f0", "/sys/block/md7/md"
	for name, c := range map[string]struct {
		disks           []string
		inSync, written uint64
	}{
		"healthy":             {[]string{"dm-0 0 in_sync", "dm-1 1 in_sync,write_mostly"}, 0b11, 0b11},
		"second leg only":     {[]string{"dm-0 1 in_sync"}, 0b10, 0b10},
		"leg has just failed": {[]string{"sda 1 faulty,blocked", "sdb 0 in_sync"}, 0b01, 0b01},
		"failed leg, spare":   {[]string{"sda 0 in_sync", "sdb none faulty", "sdc none spare"}, 0b01, 0b01},
		"rebuild":             {[]string{"sda 0 in_sync", "sdb 1 spare"}, 0b01, 0b11},
		"new bad block":       {[]string{"sda 0 in_sync", "sdb 1 faulty,in_sync,blocked"}, 0b11, 0b11},
		"unreadable":          {[]string{"sda 0 in_sync", "sdb 1"}, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 1)
				w.startAll()
				m := w.machines[1]
				m.mount(uuid)
				m.change(func() {
					m.dirs["/sys/block"], m.dirs["/sys/block/md7"], m.dirs[dir], m.dirs[dir+"/bitmap"] = true, true, true, true
					m.files[dir+"/uuid"] = uuid
					for _, disk := range c.disks {
						words := strings.Fields(disk)
						m.dirs[dir+"/dev-"+words[0]] = true
						for i, value := range words[1:] {
							m.files[dir+"/dev-"+words[0]+[]string{"/slot", "/state"}[i]] = value
						}
					}
				})
				time.Sleep(2 * usesPeriod)
				m.change(func() {
					if got := m.storage["dlm:"+uuid]; got.GetLegsInSync() != c.inSync || got.GetLegsWritten() != c.written {
						t.Errorf("got %v, want %b in sync and %b written", got, c.inSync, c.written)
					}
				})
			})
		})
	}
}
