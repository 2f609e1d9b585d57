package pinning

import (
	"context"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// holdOff is how long a node stays without a pin after Unpin, so that what needed that can be committed.
const holdOff = 5 * time.Second

// Pins changes the pins during one term.
type Pins struct {
	*tenure.Tenure
	// changing is held during both steps of a change, and guards unpinned.
	changing *semaphore.Weighted
	// unpinned has the time of the last Unpin, by node.
	unpinned map[string]time.Time
	heeds    *Heeds
}

// New returns the Pins of a term.
func New(t *tenure.Tenure, heeds *Heeds) *Pins {
	heeds.begin(t.Number)
	return &Pins{Tenure: t, changing: semaphore.NewWeighted(1), unpinned: map[string]time.Time{}, heeds: heeds}
}

// FollowWatchdogs keeps the pins in line with the watchdogs of the nodes, until ctx ends.
func (p *Pins) FollowWatchdogs(ctx context.Context) error {
	for timing.SleepToPoll(ctx, p.LookPeriod()) && p.changing.Acquire(ctx, 1) == nil {
		drop, set := p.due()
		err := p.change(ctx, drop, false)
		if err == nil {
			err = p.change(ctx, set, true)
		}
		p.changing.Release(1)
		if err != nil { // the next look tries again
			p.Log.Debug("pins of watchdogs are not changed", "err", err)
		}
	}
	return nil
}

// Unpin drops the pins of some nodes. It fails with ErrWatchdogPinned unless every lock server stores that before ctx ends.
func (p *Pins) Unpin(ctx context.Context, nodes ...string) error {
	if p.changing.Acquire(ctx, 1) != nil {
		return notStored(nil)
	}
	defer p.changing.Release(1)
	var pinned []string
	p.View(func(s *state.State) {
		pinned = slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return !s.Members().Pin(node).IsSet() })
	})
	if err := p.change(ctx, pinned, false); err != nil {
		return err
	}
	for _, node := range nodes {
		p.unpinned[node] = time.Now()
	}
	return nil
}

// due returns the nodes whose pins are to be dropped, and those whose pins are to count. The caller holds changing.
func (p *Pins) due() (drop, set []string) {
	for node, at := range p.unpinned {
		if time.Since(at) > holdOff {
			delete(p.unpinned, node)
		}
	}
	voters := countVoters(p.Servers())
	p.View(func(s *state.State) {
		p.heeds.forgetEnded(s)
		if s.Doubt().Open() {
			return
		}
		nodes := s.Members().Nodes()
		for i := range nodes {
			n := &nodes[i]
			var want member.Pin
			if _, held := p.unpinned[n.Name]; voters > 1 && !held { // a single server may lose any entry
				want = p.wanted(s, n, voters)
			}
			switch {
			case n.Pin.IsSet() && !n.Pin.HasLimitsOf(want):
				drop = append(drop, n.Name)
			case want.IsSet() && !n.Pin.Counts:
				set = append(set, n.Name)
			}
		}
	})
	return drop, set
}

func countVoters(servers replica.Status) (voters int) {
	for _, peer := range servers.Peers {
		if peer.Voter {
			voters++
		}
	}
	return voters
}

// wanted returns the pin that a node should have. One that is away keeps its own: a later login may be lost.
func (p *Pins) wanted(s *state.State, n *member.Node, voters int) (want member.Pin) {
	expiry := p.Settings.Expiry.Milliseconds()
	objects := func(x *member.Session) bool {
		heeds, told := p.heeds.of(x.Number)
		return x.Watchdog.IsSet() && !heeds && (told || !n.Pin.IsSet()) // a pin waits for what the process tells a new master
	}
	switch {
	case n.Pin.Expiry >= expiry && s.Members().FirstSession(n.Name, (*member.Session).IsLiveClient) == nil:
		want = n.Pin
	case voters%2 == 0: // their majority loses no entry
	case !s.WatchdogsPaused() && s.Members().FirstSession(n.Name, objects) == nil:
		want = s.PinFor(n.Name, expiry)
	}
	if !p.FencesByPin(n.Name, want) {
		return member.Pin{}
	}
	return want
}

// change makes the pins of some nodes count, or drops them. Both wait until every server has stored the mark, because an entry that
// only a deposed master has can come back. For the same reason a master settles only its own marks. The caller holds changing.
func (p *Pins) change(ctx context.Context, nodes []string, count bool) error {
	if len(nodes) == 0 {
		return nil
	}
	// Without this a missing server would leave pins that neither count nor go away.
	if missing := p.AwaitStoredByAll(ctx, 0); len(missing) > 0 {
		return notStored(missing)
	}
	mark := state.MarkPins{Term: p.Number, Nodes: nodes}
	if count {
		mark.Expiry = p.Settings.Expiry.Milliseconds()
	}
	if err := p.commit(ctx, mark); err != nil {
		return err
	}
	settle := state.SettlePins{Term: p.Number, Count: count}
	p.View(func(s *state.State) {
		for _, node := range nodes {
			settle.Marked = max(settle.Marked, s.Members().Pin(node).Marked)
		}
	})
	if settle.Marked == 0 {
		return nil
	}
	if missing := p.AwaitStoredByAll(ctx, settle.Marked); len(missing) > 0 {
		return notStored(missing)
	}
	if err := p.commit(p.Ctx, settle); err != nil {
		return err
	}
	for _, node := range nodes {
		if count {
			p.Log.Info("watchdog is pinned", "node", node)
		} else {
			p.Log.Info("watchdog is unpinned", "node", node)
		}
	}
	return nil
}

func (p *Pins) commit(ctx context.Context, c state.Command) error {
	result, err := p.Do(ctx, c)
	if err != nil {
		return err
	}
	return tenure.Refused(result.Reason, "change of pinned watchdogs")
}

func notStored(missing []string) error {
	if len(missing) == 0 {
		return gulmerr.New(gulmerr.ErrWatchdogPinned, "unpinning a watchdog needs every lock server, and one is slow: try again")
	}
	return gulmerr.New(gulmerr.ErrWatchdogPinned, "unpinning a watchdog needs every lock server: start or remove %s", strings.Join(missing, ", "))
}
