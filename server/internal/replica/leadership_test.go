//go:build e2e

package replica

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/succession"
)

// withLeader runs a test in a bubble with the leader of n servers.
func withLeader(t *testing.T, n int, tune func(*Config), test func(t *testing.T, c *cluster, m *member)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, n, tune)
		defer c.close()
		test(t, c, c.settledLeader())
	})
}

func within(t *testing.T, limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	return ctx
}

func TestLeader_CutOffProvesNothing(t *testing.T) {
	for what, proves := range map[string]func(context.Context, *Replica) bool{
		"verification": func(ctx context.Context, r *Replica) bool { return r.VerifyLeader(ctx) == nil },
		"barrier":      func(ctx context.Context, r *Replica) bool { return r.Barrier(ctx) == nil },
		"settled term": func(_ context.Context, r *Replica) bool { return r.settleTerm(r.Status().Term) },
	} {
		for _, cut := range []bool{false, true} {
			withLeader(t, 3, nil, func(t *testing.T, c *cluster, m *member) {
				if cut {
					c.wire.isolate(m.name, "lk1", "lk2", "lk3")
					time.Sleep(time.Millisecond)
				}
				if proves(within(t, time.Second), m.r) == cut {
					t.Errorf("%s, cut off: %v", what, cut)
				}
			})
		}
	}
}

// raft takes the answers of servers with full disks for a confirmation, although they cannot store a newer term.
func TestLeader_IsNotConfirmedByAnswersThatDoNotCount(t *testing.T) {
	withLeader(t, 3, nil, func(t *testing.T, c *cluster, m *member) {
		must(t, m.r.VerifyLeader(t.Context()))
		time.Sleep(roomPoll - time.Duration(time.Now().UnixNano())%roomPoll + time.Millisecond) // so that the disks stay full
		for _, o := range c.others(m) {
			o.r.guard.Room.SetNeeded(1)
		}
		if time.Sleep(time.Millisecond); m.r.VerifyLeader(within(t, 100*time.Millisecond)) == nil {
			t.Error("confirmed")
		}
		if m.r.Status().Quorate {
			t.Error("quorate")
		}
	})
}

func TestLeader_EndsBeforeRaftNotices(t *testing.T) {
	for want, end := range map[error]func(*Replica){
		ErrStopped:   func(r *Replica) { r.Fail(errors.New("fault")) },
		ErrNotLeader: func(r *Replica) { r.transport.Resign(r.Status().Term, "lk2") },
	} {
		withLeader(t, 1, nil, func(t *testing.T, _ *cluster, m *member) {
			must(t, m.r.VerifyLeader(t.Context()))
			end(m.r)
			_, proposed := m.r.Propose(nil)
			for i, err := range []error{proposed, m.r.Barrier(t.Context()), m.r.VerifyLeader(t.Context())} {
				if !errors.Is(err, want) {
					t.Errorf("call %d: %v, want %v", i, err, want)
				}
			}
			if m.r.Status().Leading {
				t.Errorf("%v, but it leads", want)
			}
		})
	}
}

func TestLeader_SettlesOnlyItsOwnTerm(t *testing.T) {
	withLeader(t, 1, nil, func(t *testing.T, _ *cluster, m *member) {
		if term := m.r.Status().Term; m.r.settleTerm(term-1) || !m.r.settleTerm(term) {
			t.Errorf("only term %d can be settled", term)
		}
	})
}

func TestLeader_SettlesWithABarrierUnlessACommandIsApplied(t *testing.T) {
	for hasApplied, want := range map[bool]uint64{false: 1, true: 0} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			defer c.close()
			m := c.leader()
			if hasApplied {
				c.propose(m, "first")
			}
			time.Sleep(time.Second)
			before := m.r.raft.LastIndex()
			if !m.r.settleTerm(m.r.Status().Term) {
				t.Error("not settled")
			}
			if written := m.r.raft.LastIndex() - before; written != want {
				t.Errorf("command applied: %v; %d entries written, want %d", hasApplied, written, want)
			}
		})
	}
}

func TestLeadership_ReportsANewTermWithoutTheLossBetween(t *testing.T) {
	withLeader(t, 1, nil, func(t *testing.T, c *cluster, m *member) {
		// This watcher is woken only when the server leads again.
		late := &Replica{succession: m.r.succession, stop: m.r.stop, leadership: make(chan Leadership, 1), notify: make(chan bool)}
		go late.watchLeadership()
		first := <-late.Leadership()
		m.r.StepDown(first.Term)
		c.leader()
		late.notify <- true
		if synctest.Wait(); len(late.leadership) == 0 || <-late.leadership != m.r.leadershipNow() {
			t.Errorf("%+v is not reported after %+v", m.r.leadershipNow(), first)
		}
	})
}

func TestShownLog_WithAnUnknownEntryIsNotOurs(t *testing.T) {
	withLeader(t, 3, nil, func(t *testing.T, c *cluster, old *member) {
		c.wire.isolate(old.name, "lk1", "lk2", "lk3")
		f, err := old.r.Propose([]byte("only here"))
		must(t, err)
		if _, _, err := f.Wait(t.Context()); !errors.Is(err, ErrUnknownOutcome) {
			t.Errorf("the command ends with %v", err)
		}
		m := c.leaderBut(old)
		c.wire.heal()
		time.Sleep(3 * time.Second)
		for _, o := range c.others(m) {
			if end, ok := m.r.ShownLog(o.name); !ok || end.Ours == (o == old) {
				t.Errorf("%s has shown %+v (%v); the old leader is %s", o.name, end, ok, old.name)
			}
		}
	})
}

func TestAdd_NoVoteWithoutTheCommittedEntries(t *testing.T) {
	var starved atomic.Pointer[member]
	tune := func(cfg *Config) {
		cfg.hooks.send = func(to string, rpc any) error {
			if m := starved.Load(); m != nil && m.name == to && !isHeartbeat(rpc) {
				return errNoRoute
			}
			return nil
		}
	}
	withLeader(t, 3, tune, func(t *testing.T, c *cluster, m *member) {
		other := c.others(m)[0]
		if _, err := m.r.ShowDisk(other.name); err == nil {
			t.Error("a disk in use is shown as empty")
		}
		if m.r.Add(within(t, time.Second), other.name) == nil {
			t.Error("a voter is added without its removal")
		}
		starved.Store(other)
		must(t, m.r.Remove(t.Context(), other.name))
		if err := m.r.Add(within(t, time.Second), other.name); err == nil || peerOf(m, other).Voter {
			t.Fatalf("it has a vote: %v", err)
		}
		starved.Store(nil)
		must(t, m.r.Add(within(t, time.Minute), other.name))
	})
}

func TestHasMajority_OfConfiguredAndOfFormerServers(t *testing.T) {
	withLeader(t, 2, nil, func(t *testing.T, _ *cluster, m *member) {
		m.r.SetServers(peersAt("lk1", "lk2", "lk3"))
		if !m.r.HasMajority([]string{"lk1", "lk2", "lk3"}) || m.r.HasMajority([]string{"lk1", "lk3"}) {
			t.Error("two of three former servers are a majority, and one of two is none")
		}
		if m.r.SetServers(peersAt("lk1", "lk2", "lk3", "lk4")); m.r.HasMajority(nil) {
			t.Error("two of four configured servers are a majority")
		}
	})
}

func TestChangeOfServers_ForgetsTheOldDisk(t *testing.T) {
	for what, change := range map[string]func(*Replica, context.Context, string) error{"remove": (*Replica).Remove, "feed": (*Replica).Feed} {
		withLeader(t, 3, nil, func(t *testing.T, c *cluster, m *member) {
			gone, term := c.others(m)[0], m.r.Status().Term
			c.kill(gone.name)
			synctest.Wait()
			must(t, change(m.r, t.Context(), gone.name))
			for _, o := range append(c.others(m), gone) {
				_, known := m.r.transport.Contact(o.name, term)
				if changed := m.r.registry.WasChanged(o.name, term); known == (o == gone) || changed != (o == gone) {
					t.Errorf("%s %s: %s is known: %v, changed: %v", what, gone.name, o.name, known, changed)
				}
			}
		})
	}
}

func TestStepDown_PassesTheGivenTermAndItsOwn(t *testing.T) {
	withLeader(t, 1, nil, func(t *testing.T, c *cluster, m *member) {
		for _, term := range []uint64{100, 1} {
			before := m.r.Status().Term
			m.r.StepDown(term)
			time.Sleep(10 * time.Second)
			if now := c.leader().r.Status().Term; now <= max(term, before) {
				t.Errorf("StepDown(%d) leads from term %d to %d", term, before, now)
			}
		}
	})
}

func TestTransferLeadership_OnlyOnTheLeader(t *testing.T) {
	withLeader(t, 3, nil, func(t *testing.T, c *cluster, m *member) {
		c.establish()
		if err := c.others(m)[0].r.TransferLeadership(t.Context()); !errors.Is(err, ErrNotLeader) {
			t.Errorf("on a follower: %v", err)
		}
		must(t, m.r.TransferLeadership(t.Context()))
		if time.Sleep(time.Second); !m.r.OtherLed().Equal(time.Now()) {
			t.Error("the former leader has not noticed its successor")
		}
		closed := m.r
		c.stop(m.name)
		if err := closed.TransferLeadership(t.Context()); !errors.Is(err, ErrStopped) {
			t.Errorf("after Close: %v", err)
		}
	})
}

func TestAwaitElected_WaitsForALeaderThatIsHeardAndConnected(t *testing.T) {
	withLeader(t, 2, nil, func(t *testing.T, c *cluster, leader *member) {
		c.establish()
		follower := c.others(leader)[0]
		want := func(what string, m *member, since time.Time, waits bool) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			defer cancel()
			if m.r.AwaitElected(ctx, since); (ctx.Err() != nil) != waits {
				t.Errorf("%s: want a wait: %v", what, waits)
			}
		}
		later := time.Now().Add(time.Hour)
		want("the leader", leader, later, false)
		want("a follower", follower, time.Time{}, false)
		want("a follower without recent news", follower, later, true)
		c.wire.isolate(leader.name, follower.name)
		time.Sleep(follower.r.pace.Allowed() * 5 / 4)
		want("a follower of a silent leader", follower, time.Time{}, true)
	})
}

func TestShownLog_IsNotOursIfItIsEmptyOrOursIsUnreadable(t *testing.T) {
	withLeader(t, 1, nil, func(t *testing.T, c *cluster, leader *member) {
		c.establish()
		c.configure(append(c.peers, Peer{Name: "lk2", RaftAddr: "lk2"})...)
		c.members["lk2"] = &member{name: "lk2", disk: NewMemory()}
		c.admit("lk2", c.start("lk2").id.Generation)
		c.stop("lk2")
		r := leader.r
		must(t, r.Feed(t.Context(), "lk2"))
		for _, hasEntries := range []bool{false, true} {
			c.stop("lk2")
			r.StepDown(0)
			c.leader()
			c.start("lk2")
			time.Sleep(20 * time.Second)
			if end, ok := r.ShownLog("lk2"); !ok || end.Ours != hasEntries {
				t.Errorf("with entries: %v: %+v, %v", hasEntries, end, ok)
			}
		}
		unreadable := &Replica{succession: r.succession, transport: r.transport, registry: r.registry, disk: &disk.Disk{Log: endlessLog{}}}
		if end, _ := unreadable.ShownLog("lk2"); end.Ours {
			t.Error("an unreadable log has the other's entries")
		}
	})
}

func TestLastContact_IsTheNewerOfTwoSources(t *testing.T) {
	withLeader(t, 2, nil, func(t *testing.T, c *cluster, leader *member) {
		c.establish()
		synctest.Wait()
		r := c.others(leader)[0].r
		r.catchUp.heard.Store(&succession.Sighting{Heard: time.Now().Add(-time.Hour)})
		if got := r.lastContact(); !got.Equal(r.raft.LastContact()) {
			t.Errorf("the leader was last heard at %v, want %v", got, r.raft.LastContact())
		}
	})
}
