package replica

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/storage"
)

// Term and vote that are lost, or older than the log, do not end a server. It starts in
// doubt and cannot vote a second time in any term that it knows of.
func TestLostVoteIsDoubtful(t *testing.T) {
	for what, test := range map[string]struct {
		spoil func(m *Memory)
		doubt string
	}{
		"all gone":       {func(m *Memory) { clear(m.data.Stable) }, "missing"},
		"old term":       {func(m *Memory) { m.data.Stable[storage.TermKey] = []byte("1") }, "newest entry is of term"},
		"vote too new":   {func(m *Memory) { m.data.Stable[storage.VoteTermKey] = []byte("999999999999") }, "last vote was in term 999999999999"},
		"of other disk":  {func(m *Memory) { m.data.Stable[string(disk.GenerationKey)] = []byte("00") }, "of another disk"},
		"peers.json too": {func(m *Memory) { clear(m.data.Stable); delete(m.data.Files, handshake.PeersFile) }, "peers.json"},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, nil)
				c.stop(c.leader().name)
				c.start("lk1") // so that the log is of a newer term than 1
				c.propose(c.leader(), "a")
				m := c.members["lk1"]
				term := m.r.Status().Term
				c.stop("lk1")
				test.spoil(m.disk)

				d, err := m.disk.open()
				must(t, err)
				id, err := disk.BindIdentity(m.config(c).forDisk(), d)
				must(t, err)
				_, err = disk.OpenLedger(d)
				must(t, err)
				log := &countingHandler{}
				must(t, d.RepairVote(log.logger(), id))
				if got := fmt.Sprint(d.Doubts); !strings.Contains(got, test.doubt) || log.matching("forgotten") != 1 {
					t.Errorf("doubts %s, want one about %q", got, test.doubt)
				}
				voted, err := d.Stable.GetUint64([]byte(storage.VoteTermKey))
				must(t, err)
				if voted < term {
					t.Errorf("this server may vote again in term %d, its log is of term %d", voted+1, term)
				}
				must(t, d.Close())

				c.start("lk1")
				if n := len(m.r.disk.Doubts); n != 0 {
					t.Errorf("the next start has %d doubts, the values were made good", n)
				}
				c.propose(c.leader(), "b")
				c.close()
			})
		})
	}
}

func (m *member) config(c *cluster) Config { return c.config(m.name) }

// A damaged identity.json or peers.json is restored from its copy, without any doubt.
func TestSmallFilesAreRestored(t *testing.T) {
	for _, name := range []string{disk.IdentityFile, handshake.PeersFile} {
		for what, spoil := range map[string]func(m *Memory){
			"gone":  func(m *Memory) { delete(m.data.Files, name) },
			"empty": func(m *Memory) { m.data.Files[name] = []byte{} },
			"torn":  func(m *Memory) { m.data.Files[name] = m.data.Files[name][:3] },
			"other": func(m *Memory) { m.data.Files[name] = []byte(`{"lk2": {"generation": "00"}}`) },
		} {
			t.Run(name+" "+what, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, 3, nil)
					c.propose(c.leader(), "a")
					m := c.others(c.leader())[0]
					c.stop(m.name)
					before := m.disk.Copy()
					spoil(m.disk)
					c.start(m.name)
					if len(m.r.disk.Doubts) != 0 {
						t.Errorf("doubts %q", m.r.disk.Doubts)
					}
					c.propose(c.leader(), "b")
					c.agree([]string{"a", "b"})
					if known := m.r.ledger.Len(); known != 2 {
						t.Errorf("after the start %d disks of others are known", known)
					}
					if string(m.disk.data.Files[disk.IdentityFile]) == string(before.data.Files[disk.IdentityFile]) {
						t.Error("identity.json does not record the new start")
					}
					c.close()
				})
			})
		}
	}
}
