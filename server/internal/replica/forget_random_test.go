//go:build e2e

package replica

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/storage"
)

// faults injects random faults into a cluster and compares what it keeps with what it has
// acknowledged.
type faults struct {
	*cluster
	rand  *rand.Rand
	acked map[string]bool
	n     int
	lossy string // the disk that has forgotten something and has not caught up since
	story []string
}

func (f *faults) say(format string, args ...any) {
	f.story = append(f.story, fmt.Sprintf("%s  ", time.Now().Format("04:05.000"))+fmt.Sprintf(format, args...))
}

// check compares the leader's machine with the acknowledged commands. What a doubt covers
// is forgiven once, and the doubt is closed as the layer above would.
func (f *faults) check() {
	m := f.leader0()
	if m == nil || m.r.leadershipNow().Term != m.r.Status().Term {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if m.r.Barrier(ctx) != nil || m.r.VerifyLeader(ctx) != nil {
		return
	}

	has := map[string]bool{}
	for _, e := range m.tape.got() {
		has[e] = true
	}
	for _, e := range slices.Sorted(maps.Keys(f.acked)) {
		switch {
		case has[e]:
		case m.tape.inDoubt():
			f.say("%s has lost %q, in doubt", m.name, e)
			delete(f.acked, e)
		default:
			f.fail("%s has lost %q without a doubt", m.name, e)
		}
	}

	if m.tape.inDoubt() {
		if fut, err := m.r.Propose([]byte(closed)); err == nil {
			_, _, err = fut.Wait(ctx)
			f.say("%s closes the doubt: %v", m.name, err)
		}
	}
}

func (f *faults) fail(format string, args ...any) {
	f.t.Helper()
	f.t.Log(strings.Join(f.story, "\n"))
	f.t.Fatalf(format, args...)
}

func (f *faults) command() {
	m := f.leader0()
	if m == nil {
		return
	}
	f.n++
	e := fmt.Sprint("c", f.n)
	fut, err := m.r.Propose([]byte(e))
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
	defer cancel()
	_, index, err := fut.Wait(ctx)
	f.say("%s: %q at %d: %v", m.name, e, index, err)
	if err == nil {
		f.acked[e] = true
	}
}

// restartFailed starts servers again that have ended by themselves, as systemd does.
func (f *faults) restartFailed() {
	for _, p := range f.peers {
		m := f.members[p.Name]
		select {
		case err := <-m.fatal:
			if m.r != nil {
				f.say("%s ended: %v", m.name, err)
				f.kill(m.name)
				f.start(m.name)
			}
		default:
		}
		if m.r != nil && m.name == f.lossy && !m.r.Status().Doubtful && f.isSettled() {
			f.say("%s has caught up", m.name)
			f.lossy = ""
		}
	}
}

// isSettled reports whether there is a leader without an open doubt. Until then a disk that has forgotten something stays the bad one.
func (f *faults) isSettled() bool {
	m := f.leader0()
	return m != nil && !m.tape.inDoubt()
}

func (f *faults) step() {
	m := f.members[f.peers[f.rand.IntN(len(f.peers))].Name]
	switch k := f.rand.IntN(12); {
	case m.r == nil:
		f.say("start %s", m.name)
		f.start(m.name)
	case k < 3:
		f.say("kill %s", m.name)
		f.kill(m.name)
	case k < 5:
		f.say("power cut %s", m.name)
		f.powerCut(m.name, 0)
	case k < 7 && (f.lossy == "" || f.lossy == m.name):
		n := 1 + f.rand.IntN(4)
		f.lossy = m.name
		f.powerCut(m.name, n)
		f.say("power cut %s, its disk ends at %d, %d entries less", m.name, m.disk.data.Last, n)
		if f.rand.IntN(2) == 0 {
			f.say("... and forgets its newest terms")
			l := m.disk.data.Logs[m.disk.data.Last]
			m.disk.data.Stable[storage.TermKey] = fmt.Append(nil, l.Term)
			delete(m.disk.data.Stable, storage.VoteTermKey)
			delete(m.disk.data.Stable, storage.VoteKey)
		}
	case k < 9:
		f.say("isolate %s", m.name)
		f.wire.isolate(m.name, "lk1", "lk2", "lk3", "lk4", "lk5")
	default:
		f.say("heal")
		f.wire.heal()
	}
}

func randomFaults(t *testing.T, seed uint64, servers int) {
	tune := func(cfg *Config) {
		probing(cfg)
		if seed%2 == 1 {
			cfg.SnapshotThreshold, cfg.SnapshotInterval, cfg.TrailingLogs, cfg.MaxInFlight = 30, time.Second, 100, 8
		}
	}
	synctest.Test(t, func(t *testing.T) {
		f := &faults{cluster: doubtCluster(t, servers, tune), rand: rand.New(rand.NewPCG(seed, 1)), acked: map[string]bool{}}
		defer f.close()
		f.leader()
		for range 60 {
			f.step()
			for range f.rand.IntN(5) {
				f.command()
				time.Sleep(time.Duration(f.rand.IntN(20)) * time.Millisecond)
			}
			if f.rand.IntN(3) == 0 {
				time.Sleep(time.Duration(f.rand.IntN(12000)) * time.Millisecond)
			}
			f.restartFailed()
			f.check()
		}

		f.say("all faults end")
		f.wire.heal()
		for _, p := range f.peers {
			if f.members[p.Name].r == nil {
				f.start(p.Name)
			}
		}
		for range 60 {
			time.Sleep(time.Second)
			f.restartFailed()
			f.check()
		}
		defer func() {
			if t.Failed() {
				t.Log(strings.Join(f.story, "\n"))
			}
		}()
		m := f.leader0()
		if m == nil {
			f.fail("no leader a minute after the last fault")
		}
		f.propose(m, "last")
		f.agree(m.tape.got())
		f.awaitTrust()
		f.endure(drawOutage(f.rand, servers))
	})
}

// TestForgetfulDisks_NothingIsLostInSilence: as long as one disk at a time forgets entries,
// an acknowledged command is either kept or covered by a doubt, in any order of kills, power
// cuts and cut connections. Each schedule ends with faults that last, beside which a majority must
// resume. GULM_SEEDS=N tries more of them, GULM_SEED=N begins with another.
func TestForgetfulDisks_NothingIsLostInSilence(t *testing.T) {
	// Any six seeds in a row have three, four and five servers, with and without snapshots.
	first, seeds := proctest.FirstSeed(t, proctest.Size[uint64](6, 0)), proctest.Size(3, 12)
	if n, err := strconv.Atoi(os.Getenv("GULM_SEEDS")); err == nil {
		seeds = n
	}
	for i := range uint64(seeds) {
		seed := first + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) { randomFaults(t, seed, int(3+seed%3)) })
	}
}
