package expiry

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master/heartbeat"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/view"
)

// SilentPeer is another member of a kernel lockspace that does not answer a node daemon, as its newest heartbeat
// says.
type SilentPeer struct {
	// Number is 0 for the lock servers.
	Number      uint32
	Incarnation uint64
	// Silent is for how long it has not answered on any address, 0 while it answers on one.
	Silent time.Duration
	// Addresses are those on which it does not answer.
	Addresses []string
	// Awaited: the kernel's DLM waits for it to acknowledge something, or stays stopped until it answers.
	Awaited bool
	// SlotUnknown: the reporting node could not replay its journal, and would have to be fenced with it.
	SlotUnknown bool
}

// awaitedFor returns the silence of a peer if the kernel waits for it, else 0.
func (p *SilentPeer) awaitedFor() time.Duration {
	if !p.Awaited {
		return 0
	}
	return p.Silent
}

// viewSpace is a lockspace with several members.
type viewSpace struct {
	name    string
	members []view.Member
	// changing: its view is not ready.
	changing bool
}

// readSpaces takes the members from the state that kernels use a lockspace with.
func (l *look) readSpaces(s *state.State) {
	for sp := range s.Locks().Spaces(0) {
		v := s.Views().View(sp.Number)
		if v == nil || len(v.Members) < 2 {
			continue
		}
		present := slices.DeleteFunc(slices.Clone(v.Members), func(m view.Member) bool { return !v.TakesPart(&m) })
		l.spaces = append(l.spaces, viewSpace{string(sp.Name), present, v.Phase != view.Ready})
	}
}

// silentPeer returns what a member says of another one, the zero value if that answers it.
func (x *sessionReports) silentPeer(from, to *view.Member) SilentPeer {
	for _, p := range x.of(from.Session).Silent {
		if p.Number == to.Number && p.Incarnation == to.Incarnation {
			return p
		}
	}
	return SilentPeer{}
}

// silentServers returns the addresses of lock servers in a session's report. They have the form of a peer with number 0.
func silentServers(report []SilentPeer) []string {
	for _, p := range report {
		if p.Number == 0 && p.Incarnation == 0 {
			return p.Addresses
		}
	}
	return nil
}

// cut is what is missing between the members of a lockspace.
type cut struct {
	// paths describe what does not answer, one text each.
	paths []string
	// silent are the pairs that do not reach each other for the whole expiry time, doubtful those for half of it.
	silent, doubtful [][2]uint32
	// awaited: the kernel's DLM waits for an answer on one of the paths.
	awaited bool
	// broken: a pair does not reach each other on any address, as one of them says.
	broken bool
	// longest is the longest such silence.
	longest time.Duration
}

// findCut puts together what the members of a lockspace say of each other. A pair counts only if both say that the other
// one is silent: a firewall that drops the questions to one of them fences neither. While the members change, one that waits for
// the other is enough, since the view would never become ready.
func (e *Expiry) findCut(sp viewSpace, expiry time.Duration) (c cut) {
	members := sp.members
	for i := range members {
		for j := i + 1; j < len(members); j++ {
			a, b := &members[i], &members[j]
			there, back := e.sessionReports.silentPeer(a, b), e.sessionReports.silentPeer(b, a)
			if there.Addresses == nil && back.Addresses == nil {
				continue
			}
			path := diagnosis.SilentPath{From: a.Node, To: b.Node, Addresses: there.Addresses, For: there.Silent}
			c.paths = append(c.paths, path.And(diagnosis.SilentPath{From: b.Node, To: a.Node, Addresses: back.Addresses, For: back.Silent}))
			pair := [2]uint32{a.Number, b.Number}
			silent := min(there.Silent, back.Silent)
			if sp.changing {
				silent = max(silent, there.awaitedFor(), back.awaitedFor())
			}
			c.broken = c.broken || there.Silent > 0 || back.Silent > 0
			c.longest = max(c.longest, there.Silent, back.Silent)
			if silent >= expiry/2 {
				c.doubtful = append(c.doubtful, pair)
			}
			if silent >= expiry {
				c.silent = append(c.silent, pair)
			}
			c.awaited = c.awaited || silent > 0 && (there.Awaited || back.Awaited)
		}
	}
	return c
}

// describeServers says on which addresses lock servers do not answer nodes, although they do on others.
func (e *Expiry) describeServers(l *look) (out []*gulmv1.Wait) {
	nodes := map[string][]string{} // by address
	for _, x := range l.sessions {
		for _, address := range silentServers(e.sessionReports.of(x.Number).Silent) {
			nodes[address] = append(nodes[address], x.Node)
		}
	}
	for _, address := range slices.Sorted(maps.Keys(nodes)) {
		out = append(out, diagnosis.SilentAddress(address, slices.Compact(slices.Sorted(slices.Values(nodes[address])))))
	}
	return out
}

// verdict is what follows from a cut.
type verdict struct {
	// group has to be fenced if it stays so, since when that is known.
	group []uint32
	since time.Time
	// why says why no node is fenced, empty while that may change.
	why string
	// reached: all members still reach each other on other addresses.
	reached bool
	// kind is how the status reports it.
	kind diagnosis.Kind
}

// addUnreachable adds nodes to the suspects that give signs of life, but keep members of a kernel lockspace waiting,
// since the network between them is cut. It adds those of one lockspace: their fence may be enough for the others.
func (e *Expiry) addUnreachable(l *look) {
	expiry := max(e.Settings.Expiry, l.longest)
	var waits []*gulmv1.Wait
	verdicts := map[string]verdict{}
	for _, sp := range l.spaces {
		c := e.findCut(sp, expiry)
		if c.paths == nil {
			continue
		}
		before, known := e.verdicts[sp.name]
		v := l.judge(sp.members, &c, timing.MissingSilence(expiry))
		if v.since = before.since; !slices.Equal(v.group, before.group) {
			v.since = time.Now()
		}
		if other := e.fencedWith(l, v.group); other != "" && v.why == "" {
			v.why = diagnosis.AssignsJournals.Of(other)
			v.since = time.Now() // the first heartbeats of a restarted daemon do not say it yet
		}
		verdicts[sp.name] = v
		switch reason := strings.Join(c.paths, "; ") + v.why; {
		case known && v.reached == before.reached && (v.why == "" || v.why == before.why):
		case v.reached:
			e.Log.Warn("members of a kernel lockspace reach each other on some of their addresses only", "lockspace", sp.name, "reason", reason)
		default:
			e.Log.Warn("members of a kernel lockspace do not reach each other", "lockspace", sp.name, "reason", reason)
		}
		for i := range c.paths {
			f := diagnosis.Fact{Kind: v.kind, Cause: diagnosis.LockspaceNetwork, Lockspace: sp.name, Age: c.longest, Report: c.paths[i] + v.why}
			waits = append(waits, f.Wait())
		}
		if len(l.suspects) == 0 && v.why == "" && e.isSettled(&v, &c, sp.members, expiry) {
			e.suspectGroup(l, sp, &v, &c)
		}
	}
	for name := range e.verdicts {
		if _, still := verdicts[name]; !still {
			e.Log.Info("members of a kernel lockspace reach each other again", "lockspace", name)
		}
	}
	e.verdicts = verdicts
	waits = append(waits, e.describeServers(l)...)
	e.unreachable.Store((*networkWaits)(&waits))
}

// judge returns which nodes have to be fenced if all paths stay as they are.
func (l *look) judge(members []view.Member, c *cut, missing time.Duration) (v verdict) {
	v.reached = !c.broken
	for i := range members {
		if slices.ContainsFunc(l.of(members[i].Node), func(x heartbeat.Watched) bool { return x.Number == members[i].Session && x.Silent > missing }) {
			v.why = diagnosis.SilentToServers.Of(members[i].Node)
			v.kind = diagnosis.KindMemberSilent
			return v
		}
	}
	group, ok := view.Separate(numbersOf(members), c.doubtful)
	switch {
	case !ok:
		v.why = diagnosis.Fact{Cause: diagnosis.TooManyToFence}.String()
	case len(group) > 0 && !c.awaited:
		v.why = diagnosis.Fact{Cause: diagnosis.NetworkUnused}.String()
	}
	switch {
	case v.reached:
		v.kind = diagnosis.KindPathDown
	case !ok || len(group) > 0 && c.awaited:
		v.kind = diagnosis.KindPartitioned
	default:
		v.kind = diagnosis.KindUnreachable
	}
	v.group = group
	return v
}

// fencedWith returns a node outside a group that could not replay the journal of a node in it, "" if there is none. That
// happens when a path breaks between the members' check of their paths and the end of slot assignment, in any lockspace.
func (e *Expiry) fencedWith(l *look, group []uint32) string {
	for _, sp := range l.spaces {
		for _, lost := range sp.members {
			if !slices.Contains(group, lost.Number) {
				continue
			}
			i := slices.IndexFunc(sp.members, func(m view.Member) bool {
				return !slices.Contains(group, m.Number) && e.sessionReports.silentPeer(&m, &lost).SlotUnknown
			})
			if i >= 0 {
				return sp.members[i].Node
			}
		}
	}
	return ""
}

// isSettled reports whether a group is to be fenced now: for the whole expiry time this server has listened, and the group
// has been cut off. For half of it the group was the same, as the members notice a cut, and its end, at different times.
func (e *Expiry) isSettled(v *verdict, c *cut, members []view.Member, expiry time.Duration) bool {
	group, _ := view.Separate(numbersOf(members), c.silent)
	return len(group) > 0 && slices.Equal(group, v.group) && time.Since(v.since) >= expiry/2-e.LookPeriod() && e.Beats.SteadyFor() >= expiry
}

func numbersOf(members []view.Member) []uint32 {
	numbers := make([]uint32, 0, len(members))
	for i := range members {
		numbers = append(numbers, members[i].Number)
	}
	return numbers
}

// suspectGroup adds a group of members to the suspects.
func (e *Expiry) suspectGroup(l *look, sp viewSpace, v *verdict, c *cut) {
	for _, m := range sp.members {
		if !slices.Contains(v.group, m.Number) {
			continue
		}
		s := suspect{
			seen: ^uint64(0), // it may take part in any command until then
			unreachable: fmt.Sprintf("it is in the smallest group without which all other members of lockspace %q reach each other: %s",
				sp.name, strings.Join(c.paths[:min(len(c.paths), 4)], "; ")),
		}
		s.node, _ = e.Node(m.Node)
		for _, x := range l.of(m.Node) {
			s.all = append(s.all, x.Number)
		}
		l.missing[m.Node] = true
		l.suspects = append(l.suspects, s)
	}
}

type networkWaits []*gulmv1.Wait

// LastNetworkWaits says which members of kernel lockspaces did not reach each other at the last look. The caller does
// not change the records.
func (e *Expiry) LastNetworkWaits() []*gulmv1.Wait {
	if e.unreachable.Load() != nil {
		return *e.unreachable.Load()
	}
	return nil
}
