//go:build e2e

package replica

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/storage"
	"lock_gulmd/server/internal/replica/succession"
)

// probedCluster is three servers that probe each other's client ports. a leads at first.
type probedCluster struct {
	*cluster
	a, b, c *member
	disks   slowDisks
	// closed has the pairs of names whose probes fail, slow the servers whose idle disks are slow, and starved those that
	// get only heartbeats.
	closed, slow, starved sync.Map
	// hostsNode is Config.Node of all servers. With dropsOffers no server is told to stand, and offers counts these attempts.
	hostsNode, dropsOffers atomic.Bool
	offers                 atomic.Int32
}

func withProbedCluster(t *testing.T, test func(t *testing.T, p *probedCluster)) {
	synctest.Test(t, func(t *testing.T) {
		p := &probedCluster{disks: slowDisks{}}
		p.cluster = newCluster(t, 3, p.configure)
		defer p.close()
		p.a = p.settledLeader()
		p.b, p.c = p.others(p.a)[0], p.others(p.a)[1]
		test(t, p)
	})
}

func (p *probedCluster) configure(cfg *Config) {
	p.disks.tune(cfg)
	name, delayStores := cfg.Server, cfg.hooks.faults
	cfg.Node = p.hostsNode.Load
	cfg.ProbeClientPort = func(_ context.Context, server string) error {
		if _, closed := p.closed.Load([2]string{name, server}); closed {
			return syscall.ECONNREFUSED
		}
		return nil
	}
	cfg.hooks.faults = func(d *disk.Disk) {
		delayStores(d)
		d.Sync = func() error {
			if _, slow := p.slow.Load(name); slow {
				time.Sleep(900 * time.Millisecond)
			}
			return nil
		}
	}
	cfg.hooks.send = func(to string, rpc any) error {
		if _, offer := rpc.(*raft.TimeoutNowRequest); offer && p.dropsOffers.Load() {
			p.offers.Add(1)
			return errNoRoute
		}
		if _, starved := p.starved.Load(to); starved && !isHeartbeat(rpc) {
			return errNoRoute
		}
		return nil
	}
}

// closePort makes the client port of a server unreachable from others.
func (p *probedCluster) closePort(of *member, from ...*member) {
	for _, m := range from {
		p.closed.Store([2]string{m.name, of.name}, true)
	}
}

// askFor lets a node turn to b once a second.
func (p *probedCluster) askFor(seconds int) {
	for range seconds {
		p.b.r.NodeMissesLeader()
		time.Sleep(time.Second)
	}
}

func TestDeafLeader_HandsOverOnlyForHarm(t *testing.T) {
	for name, c := range map[string]struct {
		missesNodes func() bool
		seconds     int
		stays       bool
	}{
		"a heartbeat is overdue": {func() bool { return true }, 3, false},
		"all nodes are heard":    {func() bool { return false }, 3, true},
		"a node is locked out":   {nil, 12, false},
	} {
		withProbedCluster(t, func(t *testing.T, p *probedCluster) {
			if c.missesNodes != nil {
				p.a.r.WatchNodes(c.missesNodes)
			}
			time.Sleep(3 * succession.AskedTime)
			p.closePort(p.a, p.b, p.c)
			p.askFor(c.seconds)
			if stays := p.leader() == p.a; stays != c.stays {
				t.Errorf("%s: the leader stays: %v", name, stays)
			}
		})
	}
}

// Each election restarts the expiry timers, so endless handovers would keep a dead node from being fenced.
func TestDeafLeader_MakesThreeAttemptsWithPauses(t *testing.T) {
	withProbedCluster(t, func(t *testing.T, p *probedCluster) {
		p.dropsOffers.Store(true)
		p.a.r.WatchNodes(func() bool { return true })
		p.closePort(p.a, p.b, p.c)
		for second := range 12 {
			before := p.offers.Load()
			if p.askFor(1); p.offers.Load() > before+1 {
				t.Errorf("%d attempts in second %d", p.offers.Load()-before, second)
			}
		}
		if p.offers.Load() != 3 {
			t.Errorf("%d attempts", p.offers.Load())
		}
	})
}

func TestDeafLeader_ForgetsTheReportOfASilentServer(t *testing.T) {
	withProbedCluster(t, func(t *testing.T, p *probedCluster) {
		p.kill(p.b.name)
		time.Sleep(5 * time.Second)
		reports := p.a.r.succession.Probes.ReachView(p.a.r.leadershipNow()).Reports
		if _, counts := reports[p.b.name]; counts || len(reports) != 2 {
			t.Errorf("without %s the reports are %v", p.b.name, reports)
		}
	})
}

func TestOfferLeadership_RefusesAWorseServer(t *testing.T) {
	oneWayEach := func(p *probedCluster) { p.closePort(p.b, p.a); p.closePort(p.a, p.c) }
	for name, c := range map[string]struct {
		prepare func(p *probedCluster)
		want    error
	}{
		"as good":              {func(p *probedCluster) { p.hostsNode.Store(true) }, nil},
		"harder to reach":      {func(p *probedCluster) { p.closePort(p.b, p.c) }, ErrTransferRefused},
		"as hard to reach":     {oneWayEach, nil},
		"hidden from the node": {func(p *probedCluster) { oneWayEach(p); p.hostsNode.Store(true) }, ErrTransferRefused},
		"slower":               {func(p *probedCluster) { p.slow.Store(p.b.name, true) }, ErrTransferRefused},
		"as slow":              {func(p *probedCluster) { p.slow.Store(p.b.name, true); p.slow.Store(p.a.name, true) }, nil},
		"cannot ask for votes": {func(p *probedCluster) {
			p.wire.wall(p.b.name, p.a.name, syscall.EHOSTUNREACH)
			p.wire.wall(p.b.name, p.c.name, syscall.EHOSTUNREACH)
		}, ErrTransferRefused},
	} {
		withProbedCluster(t, func(t *testing.T, p *probedCluster) {
			c.prepare(p)
			time.Sleep(2 * syncSamples * syncPeriod)
			err := p.a.r.OfferLeadership(t.Context(), p.b.name)
			if !errors.Is(err, c.want) || (p.leader() == p.b) != (c.want == nil) {
				t.Errorf("%s: %v, want %v; %s leads", name, err, c.want, p.leader().name)
			}
		})
	}
}

func TestTransfer_RefusesAServerThatNoneReaches(t *testing.T) {
	withProbedCluster(t, func(t *testing.T, p *probedCluster) {
		p.closePort(p.b, p.a, p.c)
		time.Sleep(3 * succession.ProbePeriod)
		if err := p.a.r.TransferLeadership(t.Context(), p.c.name); !errors.Is(err, ErrTransferRefused) {
			t.Errorf("to the unreachable server: %v", err)
		}
		if err := p.b.r.OfferLeadership(t.Context(), p.c.name); !errors.Is(err, ErrNotLeader) {
			t.Errorf("from a follower: %v", err)
		}
		must(t, p.a.r.TransferLeadership(t.Context()))
	})
}

func TestHandover_NeedsAVoterThatAnswersAndCanWrite(t *testing.T) {
	withProbedCluster(t, func(t *testing.T, p *probedCluster) {
		for name, peer := range map[string]PeerStatus{
			"":            {Voter: true},
			"no vote":     {},
			"never heard": {Voter: true, LastContact: -1},
			"silent":      {Voter: true, LastContact: time.Second},
			"full disk":   {Voter: true, Space: Space{Level: storage.SpaceFull}},
		} {
			if got := p.a.r.succession.Handover.MayStand(peer); got != (name == "") {
				t.Errorf("%q: it may stand: %v", name, got)
			}
		}
	})
}

func TestHandover_BlockedWorkUsesUpOnlyItsOwnAttempts(t *testing.T) {
	withProbedCluster(t, func(t *testing.T, p *probedCluster) {
		p.dropsOffers.Store(true)
		for round := range int32(4) {
			for range 2 {
				if p.a.r.OfferLeadership(t.Context(), p.b.name) == nil {
					t.Fatal("an offer that was lost has succeeded")
				}
			}
			if want := min(round+1, 3); p.offers.Load() != want {
				t.Fatalf("round %d: %d attempts, want %d", round, p.offers.Load(), want)
			}
			time.Sleep(2 * DefaultElectionTimeout)
		}
		p.dropsOffers.Store(false)

		p.disks[p.a.name].stallOnce(2 * asideLimit)
		p.propose(p.a, "stalled")
		if p.leader() != p.a {
			t.Fatal("a stall has caused a fourth attempt")
		}
		for attempt := range 4 {
			if got := p.a.r.succession.Handover.MayHandOver(succession.SilentNodes); got != (attempt < 3) {
				t.Errorf("attempt %d for silent nodes is permitted: %v", attempt+1, got)
			}
		}
		p.a.r.succession.Handover.StepAsideFull()
		if time.Sleep(time.Second); p.leader() == p.a {
			t.Error("a leader with a full disk stays")
		}
	})
}

func TestAwaitSuccessor_EndsWithItsContext(t *testing.T) {
	withProbedCluster(t, func(t *testing.T, p *probedCluster) {
		p.starved.Store(p.c.name, true)
		p.propose(p.a, "missed")
		p.kill(p.b.name)
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if p.a.r.AwaitSuccessor(ctx); ctx.Err() == nil {
			t.Error("it has not waited for the server that is behind")
		}
	})
}

// Either standby gets the defect, since the order of their names decides between equals.
func TestSuccessor_CanBeElectedAndWouldStay(t *testing.T) {
	for name, spoil := range map[string]func(*probedCluster, *member){
		"slow disk": func(p *probedCluster, m *member) { p.slow.Store(m.name, true) },
		"no outgoing connections": func(p *probedCluster, m *member) {
			for _, other := range p.others(m) {
				p.wire.wall(m.name, other.name, syscall.EHOSTUNREACH)
			}
		},
	} {
		for i := range 2 {
			withProbedCluster(t, func(t *testing.T, p *probedCluster) {
				worse, better := p.others(p.a)[i], p.others(p.a)[1-i]
				spoil(p, worse)
				time.Sleep(time.Minute)
				for want, avoid := range map[string][]string{better.name: nil, worse.name: {better.name}} {
					if got, err := p.a.r.succession.Handover.FindSuccessor(p.a.r.leadershipNow(), succession.Leaving, avoid); got.Name != want {
						t.Errorf("%s, without %v: got %q, want %s: %v", name, avoid, got.Name, want, err)
					}
				}
			})
		}
	}
}

func TestProbes_BlameOnlyTheRunningProcessOfAServerInTouch(t *testing.T) {
	withProbedCluster(t, func(t *testing.T, p *probedCluster) {
		path := [2]string{p.a.name, p.b.name}
		want := func(what string, after time.Duration, blamed bool) {
			if time.Sleep(after); p.a.r.succession.Probes.CannotReach(p.b.name) != blamed {
				t.Errorf("%s: want it to be blamed: %v", what, blamed)
			}
		}
		p.closed.Store(path, true)
		want("a closed port", 10*time.Second, true)
		p.kill(p.b.name)
		p.start(p.b.name).layer.Ask(p.a.name)
		want("the next process", time.Millisecond, false)
		want("its closed port", 10*time.Second, true)

		p.kill(p.b.name)
		time.Sleep(10 * time.Second)
		p.closed.Clear()
		want("an open port of a silent server", 10*time.Second, false)
		p.closed.Store(path, true)
		want("a closed port of a silent server", 10*time.Second, false)
	})
}
