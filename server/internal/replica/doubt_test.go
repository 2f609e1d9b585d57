package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/storage"
)

// markedDisk has a disk in memory and a mark in a real file.
type markedDisk struct {
	cfg Config
	mem *Memory
	id  *disk.Identity
}

// start opens the disk as a server does and returns its standing.
func (m *markedDisk) start(t *testing.T) (*election.Standing, *disk.Disk) {
	t.Helper()
	d, err := m.mem.open()
	must(t, err)
	m.id, err = disk.BindIdentity(m.cfg.forDisk(), d)
	must(t, err)
	s, err := disk.OpenStanding(m.cfg.forDisk(), d, m.id)
	must(t, err)
	m.id.Bootstrapped, m.id.Roster = true, Roster{Cluster: "alpha", Disks: map[string]string{"lk1": m.id.Generation}}
	must(t, m.id.Save(d.Files))
	return s, d
}

func TestMark_ProvesOnlyADiskThatForgotNothing(t *testing.T) {
	term := []byte(storage.TermKey)
	tests := []struct {
		name   string
		change func(t *testing.T, m *markedDisk)
		want   string // part of the reason; "": trusted
	}{
		{"killed", func(*testing.T, *markedDisk) {}, ""},
		{"stored more than the mark says", func(_ *testing.T, m *markedDisk) {
			m.mem.data.Logs[11], m.mem.data.Last = raft.Log{Index: 11, Term: 4}, 11
		}, ""},
		{"log end lost", func(_ *testing.T, m *markedDisk) { m.mem.ForgetEnd(1) }, "ends at entry 9"},
		{"older term", func(_ *testing.T, m *markedDisk) { m.mem.data.Stable[string(term)] = []byte("3") }, "says term 3"},
		{"vote lost", func(_ *testing.T, m *markedDisk) { delete(m.mem.data.Stable, storage.VoteTermKey) }, "forgotten its vote in term 4"},
		{"other candidate", func(_ *testing.T, m *markedDisk) { m.mem.data.Stable[storage.VoteKey] = []byte("lk3") }, "forgotten its vote in term 4"},
		{"mark gone", func(t *testing.T, m *markedDisk) { must(t, os.RemoveAll(m.cfg.MarkDir)) }, "no mark"},
		{"no directory for marks", func(_ *testing.T, m *markedDisk) { m.cfg.MarkDir = "" }, "no mark"},
		{"directory cannot be used", func(t *testing.T, m *markedDisk) {
			m.cfg.MarkDir = filepath.Join(t.TempDir(), "file")
			must(t, os.WriteFile(m.cfg.MarkDir, nil, 0o600))
		}, "no mark"},
		{"other boot", func(t *testing.T, m *markedDisk) { changeMark(t, m, func(k *election.Mark) { k.Boot[0]++ }) }, "booted since"},
		{"other disk", func(t *testing.T, m *markedDisk) { changeMark(t, m, func(k *election.Mark) { k.Generation[0]++ }) }, "another one"},
		{"start without a mark", func(t *testing.T, m *markedDisk) { changeMark(t, m, func(k *election.Mark) { k.Start-- }) }, "left no mark"},
		{"doubtful before", func(t *testing.T, m *markedDisk) { changeMark(t, m, func(k *election.Mark) { k.Trusted = false }) }, "not caught up"},
		{"newer slot damaged", func(t *testing.T, m *markedDisk) {
			changeMark(t, m, func(*election.Mark) {})
			names, err := filepath.Glob(filepath.Join(m.cfg.MarkDir, "*"))
			must(t, err)
			b, err := os.ReadFile(names[0])
			must(t, err)
			at := 0
			if bytes.Compare(b[election.MarkSlot:election.MarkSlot+8], b[:8]) > 0 {
				at = election.MarkSlot
			}
			b[at+20]++
			must(t, os.WriteFile(names[0], b, 0o600))
		}, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			m := &markedDisk{
				mem: NewMemory(),
				cfg: Config{Cluster: "alpha", Server: "lk1", Dir: "data", MarkDir: t.TempDir(), BootID: "boot", Servers: make([]Peer, 3)}.withDefaults(),
			}
			s, d := m.start(t)
			if s.Doubt() != "" {
				t.Fatalf("a new disk is doubtful: %s", s.Doubt())
			}
			g := guard.New(m.cfg.forGuard(), nil)
			log := &election.MarkedLog{Log: &guard.Log{Guard: g, Inner: d.Log}, Standing: s, End: d.End, Begin: func(*raft.Log) {}, Removed: func(uint64) {}}
			stable := &election.MarkedStable{Stable: &guard.Stable{Guard: g, Inner: d.Stable}, Standing: s}
			for i := range uint64(10) {
				must(t, log.StoreLog(&raft.Log{Index: i + 1, Term: 4, Type: raft.LogNoop}))
			}
			must(t, stable.SetUint64([]byte(storage.VoteTermKey), 4))
			must(t, stable.Set([]byte(storage.VoteKey), []byte("lk2")))
			must(t, stable.SetUint64(term, 4))
			must(t, errors.Join(s.Close(), d.Close()))

			tt.change(t, m)
			s, d = m.start(t)
			if got := s.Doubt(); (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
				t.Errorf("doubtful because %q, want %q", got, tt.want)
			}
			if s.Trusted() != (tt.want == "") {
				t.Errorf("trusted: %v", s.Trusted())
			}
			// As far as the mark knows, no second vote is possible.
			if v, err := d.Stable.GetUint64(term); err != nil || v != 4 {
				t.Errorf("the server goes on in term %d, %v", v, err)
			}
		})
	}
}

// changeMark rewrites the mark as another start would have left it.
func changeMark(t *testing.T, m *markedDisk, change func(*election.Mark)) {
	t.Helper()
	f, err := election.OpenMark(m.cfg.MarkDir, m.cfg.Dir)
	must(t, err)
	b, err := f.Load()
	must(t, err)
	k, err := election.DecodeMark(b)
	must(t, err)
	change(&k)
	must(t, errors.Join(f.Save(k.Encode()), f.Close()))
}

func TestDoubtful_AcknowledgementCommitsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := doubtCluster(t, 3, nil)
		defer c.close()
		m := c.leader()
		c.propose(m, "a")
		c.agree([]string{"a"})
		back, gone := c.others(m)[0], c.others(m)[1]
		c.powerCut(back.name, 0)
		c.wire.isolate(back.name, m.name, gone.name)
		c.start(back.name)
		time.Sleep(100 * time.Millisecond)
		c.kill(gone.name)
		c.wire.heal()

		f, err := m.r.Propose([]byte("b"))
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, _, err := f.Wait(ctx); err == nil {
			t.Error("a command was committed with a server that may forget")
		}
		if n := c.leader(); !n.tape.inDoubt() {
			t.Error("no doubt is open after an election with a doubtful server")
		}
		c.propose(c.leader(), closed)
		c.awaitTrust()
	})
}

func TestDoubtful_CatchesUpBesideTrustedServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := doubtCluster(t, 3, nil)
		defer c.close()
		m := c.leader()
		term := m.r.Status().Term
		for i := range 3 {
			o := c.others(m)[i%2]
			c.powerCut(o.name, i)
			c.propose(m, fmt.Sprint("c", i))
			c.start(o.name)
			if !o.r.Status().Doubtful {
				t.Errorf("%s is trusted after a power cut", o.name)
			}
			time.Sleep(2 * time.Second)
			if s := o.r.Status(); s.Doubtful {
				t.Errorf("%s is still doubtful: %s", o.name, s.DoubtReason)
			}
		}
		if s := m.r.Status(); s.Term != term || m.tape.inDoubt() {
			t.Errorf("the leader went from term %d to %d", term, s.Term)
		}
		c.agree([]string{"c0", "c1", "c2"})
	})
}

// A start of all servers, and the loss of the leader among trusted ones, cost nothing more
// than without doubtful servers.
func TestDoubtful_OrdinaryDaysCostNothing(t *testing.T) {
	stops := map[string]func(c *cluster, name string){
		"power cut": func(c *cluster, name string) { c.powerCut(name, 0) },
		"kill":      (*cluster).kill,
		"stop":      (*cluster).stop,
	}
	for name, stop := range stops {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := doubtCluster(t, 3, nil)
				defer c.close()
				c.propose(c.leader(), "a")
				c.agree([]string{"a"})
				c.awaitTrust()
				for _, p := range c.peers {
					stop(c, p.Name)
				}
				for _, p := range c.peers {
					c.start(p.Name)
				}

				begun := time.Now()
				m := c.leader()
				if d := time.Since(begun); d > 4*DefaultHeartbeatTimeout {
					t.Errorf("the start took %v", d)
				}
				c.propose(m, "b")
				c.awaitTrust()
				c.kill(m.name)

				begun = time.Now()
				c.propose(c.leader(), "c")
				if d := time.Since(begun); d > 4*DefaultHeartbeatTimeout {
					t.Errorf("the next leader came after %v", d)
				}
				c.agree([]string{"a", "b", "c"})
			})
		})
	}
}

func TestDoubtful_LoneServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := doubtCluster(t, 1, nil)
		defer c.close()
		c.propose(c.leader(), "a")
		c.kill("lk1")
		c.start("lk1")
		c.propose(c.leader(), "b")
		term := c.leader().r.Status().Term

		c.powerCut("lk1", 0)
		c.start("lk1")
		m := c.leader()
		if got := m.tape.got(); !slices.Equal(got, []string{"a", "b", opened + "[]"}) {
			t.Errorf("after a power cut the log holds %q", got)
		}
		if s := m.r.Status(); s.Term < term+election.DoubtJump {
			t.Errorf("it serves in term %d after %d", s.Term, term)
		}

		// The doubt is in the log now, so it outlives the process of a trusted server.
		c.awaitTrust()
		c.kill("lk1")
		c.start("lk1")
		if got := c.leader().tape.got(); !slices.Equal(got, []string{"a", "b", opened + "[]"}) {
			t.Errorf("after a restart the log holds %q", got)
		}
	})
}

func TestDoubtful_FollowerGetsNoLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := doubtCluster(t, 3, nil)
		defer c.close()
		m := c.leader()
		c.propose(m, "a")
		c.agree([]string{"a"})
		back, other := c.others(m)[0], c.others(m)[1]
		c.powerCut(back.name, 0)
		c.wire.isolate(other.name, m.name) // no majority confirms the leader, so it declares no server trusted
		c.start(back.name)
		time.Sleep(300 * time.Millisecond)
		if !slices.ContainsFunc(m.r.Status().Peers, func(p PeerStatus) bool { return p.Name == back.name && p.Doubtful }) {
			t.Fatalf("the leader has not heard that %s is doubtful", back.name)
		}
		if err := m.r.TransferLeadership(t.Context(), other.name); !errors.Is(err, ErrTransferRefused) {
			t.Errorf("a handover to a doubtful server: %v", err)
		}
		c.wire.heal()
		c.awaitTrust()
		must(t, m.r.TransferLeadership(t.Context(), other.name))
	})
}
