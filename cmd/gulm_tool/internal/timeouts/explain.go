package timeouts

import (
	"cmp"
	"fmt"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"

	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

const (
	// roundLimit is the assumed worst time of a round to a majority (a message there and
	// back and a sync of the disks), unless a slower one was measured.
	roundLimit = 250 * time.Millisecond
	// killLimit is how long the servers wait for the end of a killed fence agent.
	killLimit = 7 * time.Second
	// unbounded is a time without a bound, or an unknown one.
	unbounded = time.Duration(-1)
	// manualAgent waits for an operator.
	manualAgent = "fence_manual"
)

// term is one part of the time.
type term struct {
	// Settings are the names of the settings that the term depends on.
	Key, Text, Settings string
	// best and worst are its bounds, unbounded if there is none; usual is the
	// worst with rounds and agents as slow as they were lately, unbounded if an
	// agent was not measured.
	best, usual, worst time.Duration
}

// total is a sum of terms.
type total struct{ best, usual, worst time.Duration }

// explanation is the time between the failure of a node and the grant of its
// locks.
type explanation struct {
	// nodes are the names of the nodes that it applies to.
	nodes []string
	// inForce is the expiry time by which they keep their own deadlines.
	inForce time.Duration
	// grant has the terms if nothing else fails, in the order of time.
	grant []term
	sum   total
	// methods has the terms of the other fence methods, which are added if the first one
	// fails; sumMethods is the sum with them.
	methods    []term
	sumMethods total
	// takeover has the terms that replace the first one if the master fails with the
	// node. sumTakeover is the sum then, and sumMoment the sum if the master fails at any
	// moment between the failure and the grant.
	takeover               []term
	sumTakeover, sumMoment total
	// extra has terms that may be added; own has the node's deadlines.
	extra, own []term
	// leases has the terms that replace the fence, one for each lockspace under the
	// policy lease that the node has joined.
	leases []term
}

// equal reports whether two explanations differ at most in their nodes.
func (e *explanation) equal(o *explanation) bool {
	renamed := *o
	renamed.nodes = e.nodes
	return reflect.DeepEqual(*e, renamed)
}

// runTimes are the fastest and the slowest successful run of an agent.
type runTimes struct{ fastest, slowest time.Duration }

// measuredRuns returns how long agents took lately, by device, agent and action.
func measuredRuns(nodes []*gulmv1.Node) map[string]runTimes {
	seen := map[string]runTimes{}
	for _, n := range nodes {
		for _, a := range n.GetFence().GetAttempts() {
			if a.GetOutcome() != "ok" {
				continue
			}
			key := a.GetDevice() + " " + a.GetAgent() // with the action, as in the ledger
			took := tool.Millis(a.GetDurationMs())
			r, ok := seen[key]
			if !ok {
				r = runTimes{took, took}
			}
			seen[key] = runTimes{min(r.fastest, took), max(r.slowest, took)}
		}
	}
	return seen
}

// expiryInForce returns the shortest expiry time of a node's sessions, or the configured one if it has none.
func expiryInForce(s *gulmv1.TimeoutsReply, now *gulmv1.Node) time.Duration {
	var told []int64
	for _, x := range now.GetSessions() {
		if !x.GetServer() && x.GetExpiryMs() > 0 {
			told = append(told, x.GetExpiryMs())
		}
	}
	if len(told) == 0 {
		return tool.Millis(s.GetExpiryMs())
	}
	return tool.Millis(slices.Min(told))
}

// explain computes the times for one node. now is the node as the master knows it, or
// nil.
func explain(s *gulmv1.TimeoutsReply, n *gulmv1.NodeTimeouts, now *gulmv1.Node, seen map[string]runTimes) (*explanation, error) {
	expiry := tool.Millis(s.GetExpiryMs())
	watchdog := time.Duration(0)
	for _, x := range now.GetSessions() {
		expiry = timing.AllowedSilence(expiry, tool.Millis(x.GetExpiryMs()))
		watchdog = max(watchdog, tool.Millis(x.GetWatchdogMs()))
	}
	inForce := expiryInForce(s, now)
	own, err := timing.ForNode(min(tool.Millis(s.GetHeartbeatRateMs()), inForce), inForce)
	if err != nil {
		return nil, gulmerr.New(gulmerr.ErrBadConfig, "%v", err)
	}
	x := &explainer{settings: s, expiry: expiry, seen: seen, armed: expiry - tool.Millis(s.GetExpiryMs()) + watchdog}
	x.slow = cmp.Or(tool.Millis(s.GetRoundMs()), roundLimit)
	x.limit = max(roundLimit, x.slow)

	settings := settingExpiry
	if lease := tool.Millis(s.GetClusterLeaseMs()); lease > 0 {
		x.expiry, settings = lease, "cluster_lease" // the silence that a node with a job is allowed
	}
	e := &explanation{nodes: []string{n.GetNode()}, inForce: inForce}
	silence := term{
		"silence", "the expiry time, counted from the last heartbeat; at the failure the next one may be due, " +
			"or the last one in transit", settings, x.expiry - own.Beat, x.expiry + x.slow/2, x.expiry + x.limit/2,
	}
	e.grant = append([]term{silence}, x.afterSilence(n)...)
	e.sum = add(e.grant)

	for i := 1; i < len(n.GetMethods()); i++ {
		failed, m := n.GetMethods()[i-1], n.GetMethods()[i]
		e.methods = append(e.methods, term{
			"stop " + failed.GetMethod(), "an agent that times out is killed", "-", 0, killLimit, killLimit,
		})
		e.methods = append(e.methods, x.method(m)...)
		e.methods = append(e.methods, x.ledger(m))
	}
	if e.sumMethods = add(append(slices.Clone(e.grant), e.methods...)); len(e.methods) > 0 {
		e.sumMethods.best = e.sum.best
	}

	if s.GetServers() > 1 {
		x.addTakeover(e)
	}
	e.extra = x.extra()
	e.own = ownTerms(own, expiry, watchdog)
	e.leases = x.leases(now, own.Beat)
	return e, nil
}

// Settings that terms follow from.
const (
	settingExpiry = "heartbeat_rate, allowed_misses"
	settingRate   = "heartbeat_rate"
	settingRounds = "disks, network"
)

// explainer has the inputs for the terms of one node.
type explainer struct {
	settings *gulmv1.TimeoutsReply
	expiry   time.Duration
	seen     map[string]runTimes
	// slow is the slowest round to a majority lately, limit its assumed worst time.
	slow, limit time.Duration
	// armed is the time that the node's own watchdog adds to the wait for it.
	armed time.Duration
}

// rounds returns a term of n rounds to a majority.
func (x *explainer) rounds(key, text string, n int) term {
	return term{
		key, fmt.Sprintf("%s (%s to a majority, each assumed to take at most %v)", text, tool.Count(uint64(n), "round"), x.limit), settingRounds,
		0, time.Duration(n) * x.slow, time.Duration(n) * x.limit,
	}
}

// afterSilence returns the terms from the moment when the node is late to the grant.
func (x *explainer) afterSilence(n *gulmv1.NodeTimeouts) []term {
	look := tool.Millis(x.settings.GetLookMs())
	terms := []term{
		{"look", "until the master's next expiry check", settingRate, 0, look, look},
		x.rounds("expire", "a majority confirms the master, and the expiry is committed", 2),
	}
	tell := term{"tell", "the grant reaches the waiting node", settingRounds, 0, x.slow / 2, x.limit / 2}
	if x.settings.GetClusterLeaseMs() > 0 {
		return append(terms, tell)
	}
	terms = append(terms, x.rounds("intent", "the start of the fence is committed, and the master confirmed once more", 2))
	if len(n.GetMethods()) > 0 {
		first := n.GetMethods()[0]
		terms = append(terms, x.method(first)...)
		terms = append(terms, x.ledger(first))
	}
	return append(terms, x.rounds("proof", "the result is committed, which releases the locks", 1), tell)
}

// ledger returns the term for what the master commits and confirms for the steps of a
// method.
func (x *explainer) ledger(m *gulmv1.MethodTimeouts) term {
	n := 0
	for _, s := range m.GetSteps() {
		n += int(s.GetRounds())
	}
	return x.rounds("ledger", "permission to start each agent, and the record of its run", n)
}

// method returns the terms for the agents of one method.
func (x *explainer) method(m *gulmv1.MethodTimeouts) []term {
	var terms []term
	for _, s := range m.GetSteps() {
		terms = append(terms, x.step(m.GetMethod(), s))
	}
	return terms
}

// step returns the term for the runs of the agent of one step. Its usual time is unknown
// if the action was not measured lately; queries of the status count if they were.
func (x *explainer) step(method string, s *gulmv1.StepTimeouts) term {
	limit := tool.Millis(s.GetLimitMs())
	t := term{
		Key: "fence " + method + "/" + s.GetDevice(), worst: limit * time.Duration(max(1, len(s.GetRuns()))),
		Text:     fmt.Sprintf("%s %s, each run at most %v", s.GetAgent(), strings.Join(s.GetRuns(), ", "), limit),
		Settings: "timeout, verify of " + s.GetDevice(),
	}

	t.usual = unbounded
	if r, ok := x.seen[s.GetDevice()+" "+fence.AgentText(s.GetAgent(), s.GetAction())]; ok {
		t.Text += fmt.Sprintf("; measured: %v to %v", r.fastest, r.slowest)
		t.usual = r.slowest // the next run may be quicker than all before
		for _, action := range s.GetRuns() {
			if action != s.GetAction() {
				t.usual += x.seen[s.GetDevice()+" "+fence.AgentText(s.GetAgent(), action)].slowest
			}
		}
	}

	if path.Base(s.GetAgent()) == fence.WatchdogAgent {
		t.best = max(t.best, limit)
		t.worst = limit + x.armed
		t.usual = t.worst
		t.Settings = "hardware_timeout, margin of " + s.GetDevice()
		t.Text += fmt.Sprintf(": expiry, hardware_timeout and margin; the node's own watchdog adds %v", x.armed)
	}
	if s.GetAgent() == manualAgent {
		t.usual = unbounded
		t.worst = unbounded
		t.Text = "an operator acknowledges"
		t.Settings = "-"
	}
	return t
}

// addTakeover adds the terms and sums for a master that fails as well.
func (x *explainer) addTakeover(e *explanation) {
	silence := tool.Millis(x.settings.GetMasterSilenceMs())
	election := tool.Millis(x.settings.GetElectionMs())
	elected := []term{
		{"master silence", "until a majority notices that the master is gone: at once if only its process has ended", "heartbeat_timeout", 0, silence + silence/5, 3 * silence},
		{"election", "a master is elected; a tied vote is repeated once here", "election_timeout", 0, 2 * x.slow, 2 * election},
		x.rounds("takeover", "the new master applies what was committed and begins its term", 4),
	}
	grace := term{"grace", "every node gets one full expiry time before the new master expires any", settingExpiry, x.expiry, x.expiry, x.expiry}
	e.takeover = append(slices.Clone(elected), grace)

	// The waiting node has to find the new master. It has the whole grace period for that.
	waiter, _ := timing.ForNode(tool.Millis(x.settings.GetHeartbeatRateMs()), x.expiry) // no error: explain has checked a shorter expiry
	retry := timing.ForRetry(x.expiry)
	find := waiter.Attach + retry.PauseMax + retry.Locate + x.limit
	if more := find - x.expiry; more > 0 {
		e.takeover = append(e.takeover, term{"find", "the waiting node finds the new master", settingExpiry, 0, 0, more})
	}

	rest := add(e.grant[1:])
	e.sumTakeover = add(append(slices.Clone(e.takeover), e.grant[1:]...))

	// The worst moments are just before an entry is committed. If it is the expiry, the
	// grace period and all that follows is added; if it is the proof, the fence is
	// repeated.
	took := add(elected)
	again := max(x.expiry+x.beforeFence(e).worst, find)
	e.sumMoment = total{
		best:  e.sum.best,
		usual: plus(plus(e.sum.usual, took.usual), longer(x.expiry+x.beforeFence(e).usual, rest.usual)),
		worst: plus(plus(e.sum.worst, took.worst), longer(again, rest.worst)),
	}
}

// beforeFence returns the time of the look and the expiry.
func (x *explainer) beforeFence(e *explanation) total { return add(e.grant[1:3]) }

// extra returns the terms that may be added in special cases.
func (x *explainer) extra() []term {
	s := x.settings
	late := tool.Millis(s.GetLatenessMs())
	never := func(key, text, settings string) term { return term{key, text, settings, 0, unbounded, unbounded} }
	return []term{
		{"late master", "a master on an overloaded machine expires nodes up to this much later; beyond that it restarts every deadline instead", settingRate, 0, 0, late},
		never("own pause", "a master process that was stopped restarts every deadline", settingRate),
		never("next round", fmt.Sprintf("if no method succeeds, all are tried again after a pause of %v, doubled each time up to %v",
			tool.Millis(s.GetFencePauseMs()), tool.Millis(s.GetFencePauseMaxMs())), "fence_retry_pause, fence_retry_pause_max"),
		never("device", "agents of one device wait for each other: for the fences of other nodes, or a device test that is under way", "fence_rehearsal_interval"),
		never("breaker", "if many nodes vanish at once, or an operator says so, fencing is paused: gulm_tool fence resume",
			"breaker_nodes, breaker_percent, breaker_window"),
		never("unknown outlet", "an outlet that is off and was never seen on proves nothing: another method or an operator must confirm the fence; "+
			"check beforehand with gulm_tool fence rehearse", "-"),
		never("settle", "after an abandoned fence attempt the node cannot log in for at least fence_settle_time; grants do not wait for that",
			"fence_settle_time"),
		never("journal", "in a lockspace with journals: until a surviving node has replayed the failed node's journal", "-"),
	}
}

// ownTerms returns the deadlines of the node itself. They count from before it sent the
// newest heartbeat that was acknowledged, those of the servers from later.
func ownTerms(d timing.NodeDeadlines, expiry, watchdog time.Duration) []term {
	at := func(key, text string, d time.Duration) term { return term{key, text, settingExpiry, d, d, d} }
	terms := []term{
		at("jeopardy", "applications must not start new work", d.Jeopardy),
		at("lost", fmt.Sprintf("applications must treat their locks as lost, %v before the servers may expire the node", expiry-d.Lost), d.Lost),
	}
	if watchdog > 0 {
		terms = append(terms, term{"watchdog", "the watchdog has reset the machine; " +
			"fence_watchdog waits for that", "Config.Watchdog", d.Lost, d.Lost + watchdog, d.Lost + watchdog})
	}
	return terms
}

// add returns the sum of terms. It is unbounded if one of them is.
func add(terms []term) (sum total) {
	for _, t := range terms {
		sum.best += t.best
		sum.usual, sum.worst = plus(sum.usual, t.usual), plus(sum.worst, t.worst)
	}
	return sum
}

func plus(a, b time.Duration) time.Duration {
	if a == unbounded || b == unbounded {
		return unbounded
	}
	return a + b
}

// longer returns the longer of two times, of which either may be unbounded.
func longer(a, b time.Duration) time.Duration {
	if a == unbounded || b == unbounded {
		return unbounded
	}
	return max(a, b)
}

// span formats a time, "-" if it is unbounded.
func span(d time.Duration) string {
	if d == unbounded {
		return "-"
	}
	return d.Round(time.Millisecond).String()
}

// leases returns, for each lease of a node, the time that replaces that of the fence.
func (x *explainer) leases(now *gulmv1.Node, beat time.Duration) []term {
	var terms []term
	for _, l := range now.GetLeases() {
		lease := tool.Millis(l.GetTimeMs())
		ends := func(round time.Duration) time.Duration {
			expired := x.expiry + tool.Millis(x.settings.GetLookMs()) + 2*round
			// Half a round for the last sign of life on its way, and three to confirm the
			// master, to commit the end, and for the grant to arrive.
			return timing.LeaseRelease(lease, expired) + round/2 + 3*round
		}
		terms = append(terms, term{
			"lease " + l.GetLockspace(), fmt.Sprintf("a lease of %v, counted by the masters from the last heartbeat; "+
				"the node is not fenced: check tokens", lease),
			"the join", lease - beat, ends(x.slow), ends(x.limit),
		})
	}
	return terms
}
