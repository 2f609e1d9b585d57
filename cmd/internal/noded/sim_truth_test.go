package noded

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/servertest"
)

// These checks compare what the status says during the steps with the truth.

// untruth is a kind of false statement.
type untruth struct {
	what string
	// patience is for how long the status may make it, since the servers learn the truth late.
	patience time.Duration
	isIn     func(*room, overview, diagnosis.Problem) bool
}

// overview is one status of all lock servers.
type overview struct {
	problems             []diagnosis.Problem
	allAnswer, hasMaster bool
}

var (
	fenceWords  = regexp.MustCompile(`(?i)\bfenc(e|ing)`)
	textGap     = regexp.MustCompile(`\S  +\S| [,;:)]| \.(\s|$)|\( |\(\)|%!|<nil>|\{[a-z]+\}`)
	fenceDenial = regexp.MustCompile(`without a fence|no fence|no machine is fenced|nothing is expired or fenced`)
)

var (
	// networkDefects include "", which is the partition of loseEntries.
	networkDefects = []string{
		"", "cut off", "one link cut", "node behind a standby", "partition", "Raft port closed", "client port closed", "links delayed", "large packets dropped",
		"new connections blocked", "daemons paused", "connections stall", "machine frozen", "system calls fail",
	}
	fenceDefects = []string{"no fence route", "fence device faulty", "fence acts late"}
	slowWrites   = []string{"disks slow", "disk hangs", "disk fails"} // a write that fails is repeated for some seconds
	fullDisks    = []string{"disk full", "all disks full"}
)

// causes has the problems that are false unless one of some defects has occurred. No step causes those that have none.
var causes = map[diagnosis.Kind][]string{
	diagnosis.KindClientPort:        networkDefects,
	diagnosis.KindNodeConnections:   networkDefects,
	diagnosis.KindDiskLow:           fullDisks,
	diagnosis.KindDiskFull:          fullDisks,
	diagnosis.KindFullQuorum:        fullDisks,
	diagnosis.KindFenceDevice:       fenceDefects,
	diagnosis.KindFenceNotRedundant: fenceDefects,
	diagnosis.KindPowerOnFailed:     fenceDefects,
	diagnosis.KindNodeSettings:      {"settings file faulty", "socket denied", "system calls fail", "run directory full"},
	diagnosis.KindStatesDiffer:      {"disk lies"},
	diagnosis.KindUnknown:           nil,
	diagnosis.KindFenceIneffective:  nil,
	diagnosis.KindCannotConnect:     networkDefects,
	diagnosis.KindServerMoved:       nil,
	diagnosis.KindNodeMoved:         nil,
	diagnosis.KindMovedQuorum:       nil,
	diagnosis.KindFencePretends:     nil,
	diagnosis.KindSharedOutlet:      nil,
	diagnosis.KindServerAddress:     nil,
	diagnosis.KindServerSettings:    nil,
	diagnosis.KindNodeRunDirectory:  {"system calls fail"},
	diagnosis.KindNodeSocket:        nil,
	diagnosis.KindNodeDLMFilter:     nil,
	diagnosis.KindNodeDescriptors:   nil,
	diagnosis.KindNodeUserLimit:     nil,
}

// causesOfDelay is the same for measurements, which a failover or a restart can spoil for a moment.
var causesOfDelay = map[diagnosis.Kind][]string{
	diagnosis.KindPathDown:    networkDefects,
	diagnosis.KindNetworkSlow: networkDefects,
	diagnosis.KindDiskSlow:    slowWrites,
	diagnosis.KindNodeSlow:    slices.Concat(networkDefects, slowWrites),
}

func (w *room) lacksCause(p diagnosis.Problem, causes map[diagnosis.Kind][]string) bool {
	kinds, needsCause := causes[p.Kind]
	return needsCause && !w.defects.haveIncluded(kinds...)
}

var untruths = []untruth{
	{"a part is defective that is not", 0, func(w *room, _ overview, p diagnosis.Problem) bool {
		isOfDeadServer := func(name string) bool { return w.cluster.Server(name) == nil && strings.Contains(p.What, name) }
		if p.Kind == diagnosis.KindClientPort && slices.ContainsFunc(w.servers, isOfDeadServer) { // the master has not missed it yet
			return false
		}
		if p.Kind == diagnosis.KindFenceDevice && w.lacksWatchdog() {
			return false
		}
		return w.lacksCause(p, causes)
	}},
	{"a part is slow that is not", 30 * time.Second, func(w *room, _ overview, p diagnosis.Problem) bool { return w.lacksCause(p, causesOfDelay) }},
	{"the lock servers disagree", 20 * time.Second, func(_ *room, _ overview, p diagnosis.Problem) bool { return p.Kind == diagnosis.KindContradiction }},
	// The status allows 30 s. A leader that has booted within those counts them again.
	{"the election is brief", 65 * time.Second, func(_ *room, r overview, p diagnosis.Problem) bool {
		return !r.hasMaster && p.Kind == diagnosis.KindElection && p.Level == diagnosis.Handled
	}},
	{"a running server needs a start", 0, func(_ *room, r overview, p diagnosis.Problem) bool { return r.allAnswer && startsServer(p) }},
	{"a sound server is catching up", 20 * time.Second, func(w *room, r overview, p diagnosis.Problem) bool {
		return r.hasMaster && p.Kind == diagnosis.KindCatchingUp && w.defects.areAmong("no fence route", "fence device faulty", "fencing paused", "machine off", "server stopped")
	}},
	{"a cluster with leases only fences", 0, func(w *room, _ overview, p diagnosis.Problem) bool {
		isPause := p.Kind == diagnosis.KindPausedForWork || p.Kind == diagnosis.KindPaused // the command has that word
		return w.leasesOnly && !isPause && fenceWords.MatchString(fenceDenial.ReplaceAllString(p.Title+" "+p.Effect, ""))
	}},
	{"a value is missing", 0, func(_ *room, _ overview, p diagnosis.Problem) bool {
		hasGap := func(s diagnosis.Step) bool { return textGap.MatchString(s.Text) || textGap.MatchString(s.Command) }
		return textGap.MatchString(p.Title) || textGap.MatchString(p.Effect) || slices.ContainsFunc(p.Steps, hasGap)
	}},
	{"a machine is to stay off and to start", 0, func(_ *room, r overview, p diagnosis.Problem) bool {
		startsIt := func(s diagnosis.Step) bool { return s.Command == startCommand && strings.Contains(s.Text, p.Node) }
		return p.Node != "" && strings.Contains(fmt.Sprint(p.Remedy, p.Steps), "stays off") &&
			slices.ContainsFunc(r.problems, func(other diagnosis.Problem) bool {
				return other.Kind != p.Kind && slices.ContainsFunc(other.Steps, startsIt)
			})
	}},
}

const startCommand = "systemctl start lock_gulmd"

func startsServer(p diagnosis.Problem) bool {
	return slices.ContainsFunc(p.Steps, func(s diagnosis.Step) bool { return s.Command == startCommand })
}

// checkAdvice keeps looking for untruths. Their time starts again at a restart after which most servers are new or down, since
// those cannot tell how long a wait has lasted.
func (w *room) checkAdvice() {
	since, first := map[string]time.Time{}, map[string]*server.Server{}
	isSame := func(name string) bool { return w.cluster.Server(name) == first[name] }
	knows := func(name string) bool { return isSame(name) && first[name] != nil }
	var unnamed vigil
	rnd := w.seed.Rand("advice") // a fixed period could always miss the masters of a restart loop
	for timing.Sleep(w.ctx, 2*time.Second+upTo(rnd, 2000)) {
		w.checkNaming(&unnamed)
		restarted, unaware := slices.DeleteFunc(slices.Clone(w.servers), isSame), slices.DeleteFunc(slices.Clone(w.servers), knows)
		if len(restarted) > 0 && len(unaware) > len(w.servers)/2 {
			clear(since)
			for _, name := range restarted {
				first[name] = w.cluster.Server(name)
			}
		}
		r := w.readStatus()
		for _, u := range untruths {
			i := slices.IndexFunc(r.problems, func(p diagnosis.Problem) bool { return u.isIn(w, r, p) })
			if i < 0 {
				delete(since, u.what)
				continue
			}
			if since[u.what].IsZero() {
				since[u.what] = time.Now()
			}
			if time.Since(since[u.what]) >= u.patience {
				w.stuck("the status says that %s: %v\n    all problems: %v", u.what, r.problems[i], r.problems)
			}
		}
	}
}

// checkNaming fails the test if the only defect of a cluster with a master is not named in time.
func (w *room) checkNaming(v *vigil) {
	v.nextRound()
	all := w.defects.list()
	if len(all) != 1 || w.cluster.Master() == "" || !w.isCalmSince(time.Now().Add(-3*statusPeriod)) {
		return
	}
	if wrong := w.misnamedMachine(); wrong != "" && v.outlasts(2*noticeTime, fmt.Sprintf("%p", all[0])) {
		w.stuck("for %v, %s", 2*noticeTime, wrong)
	}
}

func (w *room) readStatus() overview {
	status := w.cluster.Diagnose()
	return overview{
		problems: status.All(time.Now()), hasMaster: w.cluster.Master() != "",
		allAnswer: !slices.ContainsFunc(status.Answers, func(a diagnosis.Answer) bool { return a.Err != nil }),
	}
}

var (
	// plainDefects are those of which the status must tell, if they are steady.
	plainDefects = []string{"Raft port closed", "client port closed", "no fence route", "cut off"}
	// localDefects are plain, and cannot be taken for the defect of another machine.
	localDefects = []string{"server stopped", "all servers asked to stop", "machine off", "disk full", "disk fails", "disk hangs"}
)

// misnamedMachine returns a machine with a plain defect that the status does not name, or a sound one that it does.
func (w *room) misnamedMachine() string {
	if len(w.defects.list()) == 0 {
		return ""
	}
	status := w.cluster.Diagnose()
	problems := status.All(time.Now())
	text := fmt.Sprint(problems, status.Notices())
	for _, d := range w.defects.list() {
		isPlain := slices.Contains(plainDefects, d.what) || slices.Contains(localDefects, d.what)
		isUnused := d.what == "Raft port closed" && d.at[0] == w.cluster.Master()                           // a master opens all connections itself
		isAlone := (d.what == "cut off" || d.what == "client port closed") && slices.Equal(w.servers, d.at) // it cannot tell that from failed nodes
		if isPlain && !isUnused && !isAlone && !d.flaps && d.at[0] != w.spare.Name && !strings.Contains(text, d.at[0]) {
			return fmt.Sprintf("%s has the defect %q, and the status says %s", d.at[0], d.what, text)
		}
	}
	if wrong := w.misleadingHeadline(problems); wrong != "" {
		return wrong
	}
	if !w.defects.areAmong(localDefects...) || w.upgrades {
		return ""
	}
	for _, p := range problems {
		isBlamed := func(name string) bool {
			isDefective := w.defects.has(name) || p.Kind == diagnosis.KindFenceDevice && w.hasUselessWatchdog(name)
			mustWait := (p.Kind == diagnosis.KindLoginDelayed || p.Kind == diagnosis.KindPowerOn) && w.settles(name) // checkBounds limits that
			return name != w.spare.Name && !isDefective && !mustWait && strings.Contains(p.What, name)
		}
		if p.Kind != diagnosis.KindNoReplay && slices.ContainsFunc(w.all, isBlamed) {
			return fmt.Sprintf("a sound machine is named in %v", p)
		}
	}
	return ""
}

// misleadingHeadline returns the first problem if that blames a sound lock server, although the only defect keeps all connections from another.
func (w *room) misleadingHeadline(problems []diagnosis.Problem) string {
	all := w.defects.list()
	if len(all) != 1 || !w.defects.areAmong("client port closed", "new connections blocked", "large packets dropped") || all[0].flaps || len(problems) == 0 {
		return ""
	}
	if p := problems[0]; p.Kind == diagnosis.KindClientPort && !strings.Contains(p.What, all[0].at[0]) {
		return fmt.Sprintf("%s has the defect %q, and the headline is %v", all[0].at[0], all[0].what, p)
	}
	return ""
}

// steadyTerm is how long the last master of a schedule must stay in office beside defective lock servers.
const steadyTerm = 25 * time.Second

// youngTerm complains while the defective minority may still be causing elections.
func (w *room) youngTerm() string {
	age := locked(&w.operator.mu, func() time.Duration { return time.Since(w.operator.failoverAt) })
	if age > steadyTerm || !slices.ContainsFunc(w.defects.list(), (*defect).disturbs) {
		return ""
	}
	// As limitations.md says, a master that restarts at once is faster than a majority that needs a server which it has never reached.
	if w.defects.include("server keeps crashing") && w.mayLackTrustedMajority() {
		return ""
	}
	return fmt.Sprintf("the term is %v old", age)
}

// mayLackTrustedMajority reports whether a network fault may keep a rebooted server from catching up, while the sound ones need its vote.
func (w *room) mayLackTrustedMajority() bool {
	return w.defects.include(networkDefects...) && w.trustedSoundServers() <= len(w.servers)/2
}

// trustedSoundServers counts the lock servers that have no defect, and have caught up since their last crash.
func (w *room) trustedSoundServers() (n int) {
	for _, name := range w.servers {
		if s := w.cluster.Server(name); s != nil && !w.defects.has(name) && !s.Status().Doubtful {
			n++
		}
	}
	return n
}

// checkCauseOfDoubt applies the table of safety.md: one missing server of four or five is no reason to suspect a loss.
func (w *room) checkCauseOfDoubt() {
	master := w.cluster.Server(w.cluster.Master())
	isHonest := locked(&w.power.mu, func() bool { return w.power.lostAt.IsZero() && !w.power.renewed })
	if master == nil || len(w.servers) < 4 || w.upgrades || !isHonest {
		return
	}
	var d servertest.StateDoubt
	master.View(func(st *servertest.State) { d = *st.Doubt() })
	if d.Opened != 0 && d.Opened == d.Term && len(d.Absent) < 2 {
		w.stuck("log loss is suspected, although the election has missed only %v", d.Absent)
	}
}

var fenceBegins = regexp.MustCompile(`\(begins in (\w+)\)`)

// announcement is a time at which the fences after possible log loss are to begin.
type announcement struct {
	left time.Duration
	at   time.Time
}

// checkCountdown fails the test if the time until these fences starts again, although no lock server's machine has been off or shut down.
func (w *room) checkCountdown(status *gulmv1.StatusReply) {
	last := &w.operator.announced
	// Without a login from its present boot, a server cannot tell a crash from a power failure.
	knowsItsBoot := slices.ContainsFunc(w.operator.status.GetNodes(), func(n *gulmv1.Node) bool {
		m := w.live(n.GetName())
		return n.GetName() == status.GetServer() && m != nil && n.GetIncarnation() == m.incarnation.Load() &&
			n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN && slices.ContainsFunc(n.GetSessions(), (*gulmv1.Session).GetServer)
	})
	// A master that has lost its quorum in this way still announces its own time until it steps down.
	noticed := locked(&w.power.mu, func() time.Time { return w.power.serverOffAt }).Add(2 * servertest.ReplicaDefaultLeaderLease)
	if !status.GetInDoubt() || !knowsItsBoot || !noticed.Before(last.at) {
		*last = announcement{}
	}
	match := fenceBegins.FindStringSubmatch(fmt.Sprint(status.GetWaitingFor()))
	if match == nil {
		return
	}
	left, err := time.ParseDuration(match[1])
	switch {
	case err != nil:
		w.stuck("%v", err)
	case last.at.IsZero() || left < last.left:
		*last = announcement{left, time.Now()}
	case w.defects.include("disks slow", "links delayed", "connections stall"), w.defects.haveIncluded("disk hangs"): // the time is not written
	case left > last.left+timing.MinClockStep+statusPeriod: // the log has the time in steps
		w.stuck("the fences were to begin in %v, and now in %v", last.left, left)
	}
}
