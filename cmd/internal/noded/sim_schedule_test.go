package noded

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"time"

	"lock_gulmd/proto/transport"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// schedule is all that happens to a room. It prints as Go source.
type schedule struct {
	// seed is for what the layout and the steps leave open.
	seed   uint64
	layout layout
	steps  []step
}

// layout is the cluster of a schedule.
type layout struct {
	lockServers int
	// founders, unless it is 0, is how many of them bootstrap the cluster. The operator adds the others during the steps.
	founders int
	// combined: the lock servers are nodes too. With witness the last one is not, and has no fence method.
	combined, witness bool
	// At most one of these is set. With neither, a power switch fences.
	leasesOnly, watchdogs bool
	// methods has the devices that the real runner switches, separated by spaces; see gulmtest.Device. They come before the watchdogs.
	// It needs powersOn. Without it the power switch is a fence.Fencer of its own.
	methods string
	// stopTime is how long a virtual machine takes to stop.
	stopTime time.Duration
	// dlmMaster, unless it is empty, is that setting. The nodes then keep a file system mounted through their kernels.
	dlmMaster string
	// feedsIdle is watchdog_feed_idle.
	feedsIdle bool
	// shortLog: a server that lags soon needs a snapshot.
	shortLog bool
	// slowBoot: fence_start_delay is far longer than the expiry time, as it is by default.
	slowBoot bool
	// usualExpiry: the expiry time is the default, and twice deckExpiry.
	usualExpiry bool
	// twoNetworks: each machine has two addresses. A defect hits both.
	twoNetworks bool
	// numbered: nodes.ccs gives each machine a nodeid, with gaps.
	numbered bool
	// withSpare: the spare node is configured from the start.
	withSpare bool
	// eager: the operator also follows the advice to acknowledge a machine where that is only one of several ways.
	eager bool
	// waitsForPause: the operator gives an automatic pause of fencing time to end by itself.
	waitsForPause bool
	// anyMajority: repairMajority chooses at random. Otherwise it leaves the servers with the newest defects broken.
	anyMajority bool
	// upgrades: the cluster starts at the oldest level.
	upgrades bool
	// powersOn: the power switch leaves a machine off until it gets a second command.
	powersOn bool
	// keepsVote: a disk that loses log entries keeps its term and vote.
	keepsVote bool
	// otherServerFencing inverts fence_servers, which is otherwise "yes" only if each lock server is a node.
	otherServerFencing bool
	// distrustsReboots: trust_reboot is "no".
	distrustsReboots bool
	// virtual: the machines are virtual ones. With watchdogs it needs methods.
	virtual bool
	// seesShutdown: a lock server learns that its machine shuts down, and may then wait minutes for the nodes.
	seesShutdown bool
	// lastingCallers: no step may end a caller, so no seed draws it. They then start real commands, for which they take the identity of
	// the test, and use KeepLocks, whose logouts wait for their node daemon without end.
	lastingCallers bool
	// settings are further lines of cluster.ccs.
	settings string
	// planted is a fault of the product that the schedule must find.
	planted fault
	// recipe is a key in runRecipes, or empty.
	recipe string
	lease  time.Duration
	// searchTime is how long a node daemon needs to search all processes of its machine.
	searchTime time.Duration
}

// step is a card with all its choices.
type step struct {
	what string
	// node is the machine that it concerns, if it concerns a node.
	node string
	// at is the machine or lock server that it hits: a name, atMaster, atStandby or atAll. If it is empty, choices decides.
	at string
	// choices is the seed of rnd, which is nil until the step is taken.
	choices uint64
	rnd     *rand.Rand
	// patient: it waits a while for a master and for the login of its node.
	patient bool
	// cue is the number of cues for which it waits instead. endCue is the same for an early end of a passing defect.
	cue, endCue int
	// lost: one disk loses the log entries that are written meanwhile. Such steps are adjacent.
	lost bool
	// last: it follows repairMajority. Only the last step can have it.
	last bool
	// flaps: its defect comes and goes.
	flaps bool
	// length is that of a defect, or of the calls of a new caller. With 0 a defect lasts, unless repairMajority ends it. pause follows the step.
	length, pause time.Duration
	// delay is the round trip of delayed links, the longest stall of a connection, or the sync time of slow disks.
	delay time.Duration
}

// Values of step.at. Only the steps with a delay know atAll.
const atMaster, atStandby, atAll = "master", "standby", "all"

// clusterOptions gives at least two nodes and the spare one.
func (l layout) clusterOptions() gulmtest.ClusterOptions {
	opt := gulmtest.ClusterOptions{
		Servers: l.lockServers, Nodes: max(3-l.nodesOnServers(), 1), Combined: l.combined,
		FenceServers:  !l.leasesOnly && (l.combined && !l.witness) != l.otherServerFencing,
		HeartbeatRate: l.expiry() / 3, TwoNetworks: l.twoNetworks, Virtual: l.virtual, PowerOn: l.powersOn,
		Settings: fmt.Sprintf("fence_start_delay = %.1f fence_retry_pause = 1 fence_rehearsal_interval = 20 %s", l.startDelay().Seconds(), l.settings),
	}
	if l.distrustsReboots {
		opt.Settings += ` trust_reboot = "no"`
	}
	if l.leasesOnly {
		opt.ClusterLease = l.lease
	}
	if l.upgrades {
		opt.Level = transport.OldestLevel
	}
	if l.shortLog {
		opt.Tune = func(cfg *servertest.ReplicaConfig) {
			cfg.MaxInFlight, cfg.TrailingLogs, cfg.SnapshotThreshold, cfg.SnapshotInterval = 16, 32, 40, time.Second
		}
	}
	return opt
}

// expiry is the expiry time at the start.
func (l layout) expiry() time.Duration {
	if l.usualExpiry {
		return 2 * deckExpiry
	}
	return deckExpiry
}

func (l layout) startDelay() time.Duration {
	if l.slowBoot {
		return 40 * time.Second
	}
	return 8 * time.Second
}

func (l layout) nodesOnServers() int {
	switch {
	case l.witness:
		return l.lockServers - 1
	case l.combined:
		return l.lockServers
	}
	return 0
}

// nodeNames returns the spare node last.
func (l layout) nodeNames() (names []string) {
	for i := range l.nodesOnServers() {
		names = append(names, fmt.Sprint("lk", i+1))
	}
	for i := range l.clusterOptions().Nodes {
		names = append(names, fmt.Sprint("n", i+1))
	}
	return names
}

func drawSchedule(seed *gulmtest.Seed) schedule {
	l := drawLayout(seed.Rand("layout"))
	l.drawMethods(seed.Rand("methods"))
	steps := drawSteps(seed.Rand("steps"), l.nodeNames(), (l.lockServers-1)/2)
	steps = l.drawKernels(seed.Rand("kernels"), steps)
	if rnd := seed.Rand("pause"); l.watchdogs && rnd.IntN(2) == 0 { // only watchdogs make a pause more than a wait
		pause := step{what: "fencing paused", node: steps[0].node, patient: true, length: anyOrder(rnd, 3*deckExpiry, time.Minute), pause: 3 * deckExpiry}
		pause.lost = steps[1].lost && steps[2].lost
		steps = slices.Insert(steps, 2, pause)
	}
	if rnd := seed.Rand("cues"); rnd.IntN(2) == 0 {
		addCues(rnd, steps)
	}
	if rnd := seed.Rand("single fault"); rnd.IntN(3) == 0 {
		l.usualExpiry, l.lease = true, max(l.lease, 4*deckExpiry)
		at := oneOf(rnd, 0, rnd.IntN(len(steps)))
		for at > 0 && steps[at].lost { // those steps are adjacent
			at--
		}
		if steps = slices.Insert(steps, at, drawSingleFault(rnd, l)...); at > 0 {
			steps = slices.Insert(steps, at, step{what: "rest", node: steps[at].node})
		}
	}
	l.upgrades = slices.ContainsFunc(steps, func(s step) bool { return s.what == "rolling upgrade" })
	if slices.ContainsFunc(steps, func(s step) bool { return s.lost }) {
		l.shortLog = false // a server that has only snapshots of lost entries needs a new disk, which would be the second bad one
	}
	return schedule{seed.N, l, steps}
}

func drawLayout(rnd *rand.Rand) layout {
	l := layout{
		lockServers: oneOf(rnd, 1, 1, 1, 1, 1, 3, 3, 3, 3, 3, 4, 5), // the cost grows with their number
		combined:    rnd.IntN(2) == 0, leasesOnly: rnd.IntN(4) == 0, withSpare: rnd.IntN(3) == 0, eager: rnd.IntN(3) == 0,
		recipe: oneOf(rnd, "", "", "", "slots", "coprocesses", "leaders"),
		lease:  oneOf(rnd, 4*time.Second, 4*time.Second, 12*time.Second, 12*time.Second, 40*time.Second),
	}
	l.searchTime = anyOrder(rnd, 3*time.Millisecond, 3*time.Second)
	l.witness = l.combined && l.lockServers >= 3 && rnd.IntN(3) == 0
	l.watchdogs = !l.leasesOnly && rnd.IntN(5) == 0
	l.eager = l.eager || l.watchdogs // a watchdog often proves nothing
	l.feedsIdle, l.shortLog = l.watchdogs && rnd.IntN(2) == 0, rnd.IntN(4) == 0
	l.slowBoot, l.twoNetworks, l.anyMajority = rnd.IntN(3) == 0, rnd.IntN(8) == 0, rnd.IntN(4) == 0
	l.powersOn, l.keepsVote = !l.leasesOnly && !l.watchdogs && rnd.IntN(2) == 0, rnd.IntN(2) == 0
	l.otherServerFencing, l.distrustsReboots = !l.witness && rnd.IntN(3) == 0, rnd.IntN(6) == 0
	l.settings = strings.Join(slices.DeleteFunc(slices.Clone(otherSettings), func(string) bool { return rnd.IntN(5) > 0 }), " ")
	l.waitsForPause = rnd.IntN(2) == 0
	l.seesShutdown = rnd.IntN(4) < min(l.lockServers, 3) // a single server always waits, which costs time
	if !l.witness && l.lockServers > 1 && rnd.IntN(6) == 0 {
		l.founders = oneOf(rnd, 1, map[int]int{3: 1, 4: 3, 5: 3}[l.lockServers])
	}
	l.numbered = rnd.IntN(3) == 0
	l.virtual = !l.watchdogs && rnd.IntN(3) == 0
	return l
}

// otherSettings are far from their defaults.
var otherSettings = []string{`replace_servers = "auto"`, `breaker_nodes = 1`, `max_requests_in_flight = 2`, `lt_high_locks = 2`}

// drawSteps uses only some kinds, so that those meet often. Half of the steps concern the same node as the one before, since most
// faults need several on one machine.
func drawSteps(rnd *rand.Rand, nodes []string, minority int) []step {
	work := someCards(rnd, workCards, 0.7)
	faults := slices.Concat(someCards(rnd, eventCards, oneOf(rnd, 0.2, 0.5, 1)), someCards(rnd, defectCards, oneOf(rnd, 0, 0.15, 0.5)))
	steps, node := make([]step, oneOf(rnd, 3, 6, 12, 12, 20)), ""
	from := rnd.IntN(len(steps))
	to, loses := from+rnd.IntN(len(steps)-from), rnd.IntN(2) == 0
	for i := range steps {
		if node == "" || rnd.IntN(2) == 0 {
			node = oneOf(rnd, nodes...)
		}
		cards := faults
		if i < 2 || rnd.IntN(5) < 2 {
			cards = work
		}
		steps[i] = step{
			what: oneOf(rnd, cards...).what, node: node, choices: rnd.Uint64N(1e6), patient: rnd.IntN(4) > 0, lost: loses && from <= i && i <= to,
			pause: time.Duration(oneOf(rnd, 0, 10, 100, 100, 300, 300, 1000, 4000)) * time.Millisecond,
		}
		if isAmong(defectCards, steps[i].what) {
			steps[i].length, steps[i].flaps = oneOf(rnd, 0, 0, anyOrder(rnd, time.Second/2, time.Minute), anyOrder(rnd, deckExpiry*2/3, 4*deckExpiry)), rnd.IntN(4) == 0
		}
	}
	if rnd.IntN(4) == 0 { // slow commits let the other steps overlap
		slow := step{what: oneOf(rnd, "disks slow", "disks slow", "connections stall"), node: node, choices: rnd.Uint64N(1e6), patient: true, lost: steps[2].lost, pause: time.Second}
		steps = slices.Insert(steps, 2, slow)
	}
	if rnd.IntN(3) == 0 { // the steps after it hit a cluster that is still recovering
		at := 2 + rnd.IntN(len(steps)-2)
		outage := step{what: "outage", node: steps[at-1].node, choices: rnd.Uint64N(1e6), patient: true, lost: steps[at].lost, pause: 2 * deckExpiry}
		steps = slices.Insert(steps, at, outage)
	}
	for range oneOf(rnd, 0, minority, minority) {
		lasting := step{what: oneOf(rnd, minorityDefects...), node: oneOf(rnd, nodes...), choices: rnd.Uint64N(1e6), patient: true, pause: upTo(rnd, 2000)}
		steps = slices.Concat(steps, []step{lasting})
	}
	if rnd.IntN(6) > 0 {
		last := step{what: oneOf(rnd, lastSteps...), node: oneOf(rnd, nodes...), choices: rnd.Uint64N(1e6), patient: true, last: true}
		steps = slices.Concat(steps, []step{last})
	}
	for i, s := range steps {
		if strings.HasPrefix(s.node, "lk") && s.choices%3 == 0 { // so that faults of a node meet those of its own lock server
			steps[i].at = s.node
		}
		if limit, has := longestDelays[s.what]; has {
			steps[i].delay = anyOrder(rnd, 20*time.Millisecond, limit)
		}
	}
	return steps
}

// addCues lets half of the steps that follow a fault hit its consequences, and ends some defects in their middle.
func addCues(rnd *rand.Rand, steps []step) {
	for i := range steps {
		if i > 0 && !isAmong(workCards, steps[i-1].what) && !steps[i].last && rnd.IntN(2) == 0 {
			steps[i].cue, steps[i-1].pause = oneOf(rnd, 1, 2, 3, 1+rnd.IntN(12)), 0
		}
		if steps[i].length > 0 && rnd.IntN(3) == 0 {
			steps[i].endCue = 1 + rnd.IntN(8)
		}
	}
}

var longestDelays = map[string]time.Duration{"links delayed": 2 * deckExpiry, "connections stall": 2 * deckExpiry, "disks slow": 3 * deckExpiry}

// drawSingleFault gives one bearable fault time to do harm, and then takes the status at its word. Other steps follow each other too
// quickly for that.
func drawSingleFault(rnd *rand.Rand, l layout) []step {
	node := oneOf(rnd, l.nodeNames()...)
	s := step{node: node, choices: rnd.Uint64N(1e6), patient: true, pause: noticeTime}
	if rnd.IntN(3) == 0 { // many timeouts depend on these
		s.what = oneOf(rnd, "links delayed", "links delayed", "disks slow", "connections stall")
	}
	for s.what == "" || !l.isBearable(s) {
		s.what = oneOf(rnd, slices.Concat(eventCards, defectCards, defectCards)...).what
	}
	if isAmong(defectCards, s.what) {
		s.length, s.flaps = noticeTime+3*l.expiry(), rnd.IntN(4) == 0
	}
	if limit := l.bearableDelay(s.what); limit > 0 {
		s.delay = oneOf(rnd, limit, anyOrder(rnd, 20*time.Millisecond, limit))
	}
	second := step{what: "server stopped", node: node, choices: rnd.Uint64N(1e6), length: l.expiry(), pause: 2 * l.expiry()}
	if strings.HasPrefix(node, "lk") && rnd.IntN(2) == 0 {
		if s.at, second.at = node, node; rnd.IntN(2) == 0 {
			second.what, second.length = "clean reboot", 0
		}
	}
	return []step{
		{what: "locks on all nodes", node: node, choices: rnd.Uint64N(1e6), patient: true, pause: 2*time.Second + upTo(rnd, 4000)},
		s, second,
	}
}

// someCards returns about a share of the kinds, each as often as its weight. Only a share of 0 gives none.
func someCards(rnd *rand.Rand, kinds []card, share float64) (cards []card) {
	certain := rnd.IntN(len(kinds))
	for i, c := range kinds {
		if rnd.Float64() < share || i == certain && share > 0 {
			cards = append(cards, slices.Repeat([]card{c}, c.weight)...)
		}
	}
	return cards
}

// anyOrder draws a time for which each order of magnitude is equally likely.
func anyOrder(rnd *rand.Rand, least, most time.Duration) time.Duration {
	return time.Duration(float64(least) * math.Pow(float64(most)/float64(least), rnd.Float64())).Round(time.Millisecond)
}

func (s schedule) String() string {
	text := fmt.Sprintf("schedule{%d, layout%v, []step{\n", s.seed, s.layout)
	for _, step := range s.steps {
		text += fmt.Sprintf("\t%v,\n", step)
	}
	return text + "}}"
}

func (l layout) String() string { return literal(l) }

func (s step) String() string { return literal(s) }

// literal returns the fields of a struct that are set, as Go source.
func literal(x any) string {
	var fields []string
	for field, value := range reflect.ValueOf(x).Fields() {
		switch {
		case value.IsZero():
		case field.Type == reflect.TypeFor[time.Duration]():
			fields = append(fields, fmt.Sprintf("%s: %d * ms", field.Name, time.Duration(value.Int()).Milliseconds()))
		case value.Kind() == reflect.String:
			fields = append(fields, fmt.Sprintf("%s: %q", field.Name, value))
		default:
			fields = append(fields, fmt.Sprintf("%s: %v", field.Name, value))
		}
	}
	return "{" + strings.Join(fields, ", ") + "}"
}

// shrink removes steps and options for as long as the schedule still fails.
func shrink(s schedule, fails func(schedule) bool) schedule {
	try := func(change func(*schedule)) bool {
		next := s
		next.steps = slices.Clone(s.steps)
		if change(&next); next.String() == s.String() || !fails(next) {
			return false
		}
		s = next
		return true
	}
	try(func(s *schedule) { s.layout.recipe = "" })
	try(func(s *schedule) {
		for i := range s.steps {
			s.steps[i].lost = false
		}
	})
	for _, size := range []int{4, 1, 1} { // one removal can make another possible
		for i := 0; i+size <= len(s.steps); {
			if !try(func(s *schedule) { s.steps = slices.Delete(s.steps, i, i+size) }) {
				i += size
			}
		}
	}
	try(func(s *schedule) { s.layout.founders = 0 })
	try(func(s *schedule) { s.layout.withSpare = false })
	try(func(s *schedule) { s.layout.shortLog = false })
	try(func(s *schedule) { s.layout.powersOn = false })
	try(func(s *schedule) { s.layout.settings = "" })
	return s
}

const ms = time.Millisecond
