//go:build e2e

package replica

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
)

// defect is a fault of one server that never ends.
type defect string

const (
	dead        defect = "dead"
	onlySends   defect = "only sends"   // the others cannot connect to it
	onlyAnswers defect = "only answers" // it cannot connect to the others
	crashLoop   defect = "crash loop"   // it is killed and started again, sooner than the expiry time
	slowWrites  defect = "slow disk"    // it answers pre-votes at once, since they need no write
)

var defects = []defect{dead, onlySends, onlyAnswers, crashLoop, slowWrites}

// outage leaves a minority of the servers defective.
type outage struct {
	defects []defect
	// longest: the first defective server was the leader, and has the longest log. Otherwise it has the shortest.
	longest bool
	// resets is how many of the sound servers lose power. With all of them, the defective ones do, too.
	resets int
	// rejects: a firewall refuses connections, instead of dropping them.
	rejects bool
	// sync is how long a write takes on a slow disk.
	sync time.Duration
}

var syncTimes = []time.Duration{300 * time.Millisecond, time.Second, 3 * time.Second, 7 * time.Second}

func drawOutage(rnd *rand.Rand, servers int) outage {
	o := outage{longest: rnd.IntN(2) == 0, rejects: rnd.IntN(2) == 0, sync: syncTimes[rnd.IntN(len(syncTimes))]}
	for range 1 + rnd.IntN((servers-1)/2) {
		o.defects = append(o.defects, defects[rnd.IntN(len(defects))])
	}
	sound := servers - len(o.defects)
	o.resets = min(sound, rnd.IntN(2*sound))
	return o
}

// resumeLimit is the wait of an election in doubt, and time for the pre-votes before and after it.
const resumeLimit = DefaultExpiry + 10*DefaultElectionTimeout

// endure causes an outage in a healthy cluster. The sound servers must commit within resumeLimit, become trusted although a
// doubt may be open, hand over, and then keep their leader.
func (f *faults) endure(o outage) {
	f.say("lasting: %+v", o)
	defer f.repairDisks()
	leader := f.leader()
	order := append(f.others(leader), leader)
	if o.longest {
		slices.Reverse(order)
	}
	broken, sound := order[:len(o.defects)], order[len(o.defects):]

	before := len(f.acked)
	for _, m := range order {
		f.wire.isolate(m.name, "lk1", "lk2", "lk3", "lk4", "lk5")
		if m == broken[0] {
			f.command() // only one side gets it
		}
	}
	for i, m := range broken {
		f.breakServer(m, o.defects[i], o)
	}
	resets := sound[:o.resets]
	if o.resets == len(sound) {
		resets = order
	}
	resets = slices.DeleteFunc(slices.Clone(resets), func(m *member) bool { return m.r == nil })
	for _, m := range resets {
		f.powerCut(m.name, 0)
	}
	// One disk loses the newest command. The former leader is sound and still has it, so not even a doubt may discard it.
	var kept string
	if !o.longest && o.resets > 0 && len(f.acked) > before {
		kept = fmt.Sprint("c", f.n)
		f.say("%s forgets %q", sound[0].name, kept)
		sound[0].disk.ForgetEnd(1)
	}
	f.wire.heal()
	for _, m := range resets {
		f.start(m.name)
	}

	limit := resumeLimit
	if slices.Contains(o.defects, slowWrites) {
		limit = time.Minute // its vote is worth waiting for where that avoids a doubt
	}
	await := func(what string, done func() bool) {
		for began, round := time.Now(), 1; !done(); round++ {
			if time.Since(began) > limit {
				f.fail("%+v: waited %v for %s", o, limit, what)
			}
			time.Sleep(100 * time.Millisecond)
			if i := slices.Index(o.defects, crashLoop); i >= 0 && round%25 == 0 {
				f.kill(broken[i].name)
				f.start(broken[i].name)
			}
		}
	}
	commits := func() bool { n := len(f.acked); f.command(); return len(f.acked) > n }
	await("a commit", commits)
	if m := f.leader(); kept != "" && !slices.Contains(m.tape.got(), kept) {
		f.fail("%+v: %s has discarded %q, which %s has", o, m.name, kept, leader.name)
	}
	if len(order) > 3 && len(broken) == 1 && f.leader().tape.inDoubt() {
		f.fail("%+v: a doubt is open, although only one of %d servers is missing", o, len(order))
	}
	await("trust in the sound servers", func() bool {
		return !slices.ContainsFunc(sound, func(m *member) bool { return m.r.Status().Doubtful })
	})
	await("a handover", func() bool { m := f.leader0(); return m != nil && m.r.TransferLeadership(f.t.Context()) == nil })
	await("a commit after the handover", commits)
	f.check()
	if slices.Contains(o.defects, crashLoop) {
		return // that server may lead
	}
	term := f.leader().r.Status().Term
	time.Sleep(resumeLimit)
	if now := f.leader().r.Status().Term; now != term {
		f.fail("%+v: term %d has followed %d without a further fault", o, now, term)
	}
}

// repairDisks lets the pending writes end, which would outlast the test.
func (f *faults) repairDisks() {
	var slowest int64
	for _, m := range f.members {
		slowest = max(slowest, m.syncTime.Swap(0))
	}
	time.Sleep(2 * time.Duration(slowest))
}

func (f *faults) breakServer(m *member, d defect, o outage) {
	f.say("%s: %s", m.name, d)
	err := errNoRoute
	if o.rejects {
		err = syscall.ECONNREFUSED
	}
	for _, p := range f.peers {
		switch d {
		case onlySends:
			f.wire.wall(p.Name, m.name, err)
		case onlyAnswers:
			f.wire.wall(m.name, p.Name, err)
		case dead, crashLoop, slowWrites:
		}
	}
	if d == dead {
		f.powerCut(m.name, 0)
	}
	if d == slowWrites {
		m.syncTime.Store(int64(o.sync))
	}
}

// allOutages returns the outages that leave a majority of the servers sound.
func allOutages(servers int) (all []outage) {
	var sets [][]defect
	for _, first := range defects {
		sets = append(sets, []defect{first})
		for _, second := range defects {
			if servers == 5 {
				sets = append(sets, []defect{first, second})
			}
		}
	}
	for _, set := range sets {
		for _, resets := range []int{0, 1, servers - len(set)} {
			for variant := range 4 {
				sync := syncTimes[(variant+resets)%len(syncTimes)]
				all = append(all, outage{defects: set, resets: resets, longest: variant%2 == 0, rejects: variant/2 == 0, sync: sync})
			}
		}
	}
	return all
}

// TestLastingDefects_MajorityResumes tries every outage, and in the default tier a sample.
func TestLastingDefects_MajorityResumes(t *testing.T) {
	every := proctest.Size(41, 1)
	for servers := 3; servers <= 5; servers++ {
		for i, o := range allOutages(servers) {
			if i%every != 0 {
				continue
			}
			t.Run(fmt.Sprintf("%d servers %+v", servers, o), func(t *testing.T) { testOutage(t, servers, o) })
		}
	}
}

// A server that only sends is behind, and so is the disk that has forgotten the entry. Which server stands first is random.
func TestLastingDefects_SenderDiscardsNoEntry(t *testing.T) {
	for range proctest.Size(3, 200) {
		testOutage(t, 3, outage{defects: []defect{onlySends}, resets: 2, rejects: true})
	}
}

// raft chooses at random between a new command and a commit. A leader with a slow disk must not blame its followers for that delay.
func TestLastingDefects_SlowLeaderFeedsARebootedServer(t *testing.T) {
	for range proctest.Size(3, 100) {
		testOutage(t, 5, outage{defects: []defect{slowWrites, slowWrites}, longest: true, resets: 1, sync: 7 * time.Second})
	}
}

// probing makes the servers probe each other, as they do in production. All client ports answer.
func probing(cfg *Config) {
	cfg.ProbeClientPort = func(context.Context, string) error { return nil }
}

func testOutage(t *testing.T, servers int, o outage) {
	synctest.Test(t, func(t *testing.T) {
		f := &faults{cluster: doubtCluster(t, servers, probing), acked: map[string]bool{}}
		defer f.close()
		f.propose(f.leader(), "first")
		f.agree([]string{"first"})
		f.endure(o)
	})
}
