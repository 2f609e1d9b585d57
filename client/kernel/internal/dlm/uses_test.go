package dlm

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"
)

// TestUses: people know file systems by where they are mounted, and mirrors by their device.
func TestUses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.startAll()
		m := w.machines[1]
		const volume, array = "2EA069A21E2144F4AEB5430A531A77D0", "c0228da4-5325-7742-87e9-89cf96b6b8f0"
		for _, name := range []string{"data", volume, array, "lvm_vg", "other"} {
			m.mount(name)
		}
		head := make([]byte, 3*4096)
		copy(head[2*4096:], "OCFSV2")
		copy(head[2*4096+0x150:], "\x2e\xa0\x69\xa2\x1e\x21\x44\xf4\xae\xb5\x43\x0a\x53\x1a\x77\xd0")
		w.mu.Lock()
		m.dirs[gfs2], m.dirs[gfs2+"/c:old"], m.dirs[gfs2+"/c:data"] = true, true, true
		m.dirs["/sys/block"], m.dirs["/sys/block/md7"], m.dirs["/sys/block/sda"] = true, true, true
		maps.Copy(m.files, map[string]string{
			gfs2 + "/c:old/id": "8:0", gfs2 + "/c:data/id": "98:0", "/sys/block/md7/md/uuid": array, "/dev/sdb": string(head),
			"/proc/self/mountinfo": `22 1 0:20 / / rw - ext4 /dev/sda rw
32 24 98:0 / /srv/my\040data rw,relatime shared:1 - gfs2 /dev/sda rw,rgrplvb
33 24 98:0 /part /var/part rw,relatime - gfs2 /dev/sda rw,rgrplvb
34 24 98:16 / /mnt rw,relatime - ocfs2 /dev/sdb rw,heartbeat=none
`,
		})
		w.mu.Unlock()
		time.Sleep(2 * usesPeriod)
		w.mu.Lock()
		delete(m.files, "/dev/sdb") // it is read only once
		w.mu.Unlock()
		time.Sleep(2 * usesPeriod)
		w.mu.Lock()
		defer w.mu.Unlock()
		want := map[string]string{
			"dlm:data": "GFS2 /srv/my data", "dlm:" + volume: "OCFS2 /mnt", "dlm:" + array: "MD md7", "dlm:lvm_vg": "LVM vg",
		}
		if !maps.Equal(m.uses, want) {
			t.Errorf("got  %q\nwant %q", m.uses, want)
		}
	})
}

func TestUses_NamesAGFS2WhoseRenameCanCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const dir = gfs2 + "/c:data"
		w := newWorld(t, 1)
		w.startAll()
		m := w.machines[1]
		m.mount("data")
		for _, step := range []struct {
			name   string
			change func()
			want   bool
		}{
			{"another user of the DLM", func() {}, false},
			{"GFS2 of Linux 6.12", func() { m.dirs[gfs2], m.dirs[dir] = true, true }, true},
			{"GFS2 of Linux 6.19", func() { m.files[dir+"/tune/withdraw_helper_timeout"] = "5" }, false},
		} {
			m.change(step.change)
			time.Sleep(2 * usesPeriod)
			m.change(func() {
				if m.oldGFS2 != step.want {
					t.Errorf("%s: reported %v", step.name, m.oldGFS2)
				}
			})
		}
	})
}
