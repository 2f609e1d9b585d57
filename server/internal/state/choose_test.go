package state_test

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// source chooses a number from 0 to n-1.
type source func(n int) int

func seeded(seed uint64) source { return rand.New(rand.NewPCG(seed, 5)).IntN }

// chooser makes random commands that mostly make sense in the state at hand. A batch has
// one request, so that what the request does can be told.
type chooser struct {
	pick source
	// joins are the lockspaces that sessions join, nodes all that may log in.
	joins []state.Request
	nodes []string
	// topics make most requests of anyCommand, which adds about calm requests to each other command, and flags to each login.
	topics []func(s *state.State, session uint64, r *state.Request)
	calm   int
	flags  member.SessionFlags
}

// newChooser is for all kinds of lockspaces.
func newChooser(pick source) *chooser {
	return &chooser{pick: pick, nodes: []string{"a", "b", "c", "d"}, joins: []state.Request{
		{Name: []byte("gfs")},
		{Name: []byte("gfs")},
		{Name: []byte("gfs")},
		{Name: []byte("vm"), Policy: retained.PolicyManual},
		{Name: []byte("vm"), Policy: retained.PolicyManual},
		{Name: []byte("app"), Policy: retained.PolicyLease, Lease: 10},
		{Name: []byte("long"), Policy: retained.PolicyLease, Lease: 20, Flags: state.JoinKeepValues | state.JoinFairRanges},
	}}
}

func oneOf[T any](pick source, all ...T) T { return all[pick(len(all))] }

// command makes the next command of a log.
func (c *chooser) command(s *state.State) state.Command {
	pick := c.pick
	if live := len(s.Members().Sessions()); live < 4 || pick(40) == 0 && live < 9 {
		return login(c.node(), fmt.Sprint("boot", pick(8)/7), byte(pick(3)))
	}
	if s.Level() >= 5 && pick(30) == 0 {
		forget := state.ForgetHosts{Configuration: s.Configuration().Version, Hosts: c.nodes}
		return oneOf[state.Command](pick, forget, state.DropValues{Lockspace: oneOf(pick, c.joins...).Name})
	}
	switch n := pick(100); {
	case n < 76:
		return c.batch(s, c.session(s))
	case n < 78:
		return c.login(s)
	case n < 80:
		return state.Logout{Session: c.session(s)}
	case n < 81:
		return c.endSession(s)
	case n < 84:
		seen := s.Index() - min(s.Index(), uint64(pick(4)/3*pick(10)))
		return state.Expire{Term: c.term(s), NodeID: c.id(s), Seen: seen, Silent: 7, Reason: "silent"}
	case n < 92:
		return c.fence(s)
	case n < 95:
		return c.deny(s)
	}
	return c.service(s)
}

func (c *chooser) node() string { return oneOf(c.pick, c.nodes...) }

func (c *chooser) term(s *state.State) uint64 {
	if c.pick(12) == 0 {
		return s.Term() + uint64(c.pick(3)) - 1
	}
	return s.Term()
}

func (c *chooser) id(s *state.State) member.NodeID {
	l := nodeIDOf(s, c.node())
	if c.pick(12) == 0 {
		l.Incarnation += uint64(c.pick(3)) - 1
	}
	return l
}

func (c *chooser) session(s *state.State) uint64 {
	sessions := s.Members().Sessions()
	if len(sessions) == 0 || c.pick(30) == 0 {
		return uint64(c.pick(20))
	}
	return sessions[c.pick(len(sessions))].Number
}

// login logs in a node that may have rebooted.
func (c *chooser) login(s *state.State) state.Command {
	node := c.node()
	l := login(node, fmt.Sprint("boot", c.pick(4)), byte(c.pick(3)))
	l.Flags = oneOf(c.pick, 0, 0, member.Unimportant, member.Container)
	l.TakesOver = s.Index()%16 == 5
	l.Replaces = nodeIDOf(s, node).Incarnation * uint64(c.pick(2))
	if s.Index()%8 == 0 {
		l.Hardware = "name=another"
	}
	return l
}

// endSession ends a session that may end alone; if there is none, it mostly makes one.
func (c *chooser) endSession(s *state.State) state.Command {
	for _, x := range s.Members().Sessions() {
		if s.EndsAlone(x) && !x.Expired && c.pick(4) > 0 {
			return state.EndSession{Term: c.term(s), Session: x.Number, Seen: s.Index()}
		}
	}
	if c.pick(4) == 0 {
		return state.EndSession{Term: c.term(s), Session: c.session(s), Seen: s.Index()}
	}
	node, _ := s.Members().Node(c.node())
	l := login(node.Name, node.BootID, 9)
	l.Flags = member.Unimportant
	return l
}

// fence is about a fence, mostly a pending one.
func (c *chooser) fence(s *state.State) state.Command {
	pick, term, id := c.pick, c.term(s), c.id(s)
	if pending := s.Members().Pending(); len(pending) > 0 && pick(5) > 0 {
		id = pending[pick(len(pending))]
	}
	for _, n := range s.Members().Nodes() {
		if n.State != member.Expired && s.NeedsOperator(n.Name) && pick(3) == 0 {
			return state.FenceAcknowledged{Term: term, NodeID: member.NodeID{Node: n.Name, Incarnation: n.Fence.Incarnation}, Operator: "root"}
		}
	}
	if held := s.Members().Held(); len(held) > 0 && pick(3) == 0 {
		if pick(2) == 0 {
			return state.LoginBlocked{Term: s.Term(), NodeID: held[pick(len(held))], Clock: s.Clock() + int64(pick(9)), Time: 30}
		}
		return state.FenceReleased{Term: s.Term(), NodeID: held[pick(len(held))]}
	}

	for _, n := range s.Members().Nodes() {
		for _, a := range n.Fence.Attempts {
			if a.Outcome == member.OutcomeCut && pick(3) == 0 {
				a.Outcome, a.Late = "failed", pick(2) == 0
				return state.FenceReported{Term: term, NodeID: member.NodeID{Node: n.Name, Incarnation: n.Fence.Incarnation}, Attempt: a}
			}
		}
	}

	if s.Level() >= 2 && pick(6) == 0 {
		return c.powerOn(s)
	}
	switch pick(16) {
	case 0:
		return state.FenceBegin{Term: term, NodeID: id}
	case 1, 13, 14:
		return state.FenceStarted{Term: term, NodeID: id, Method: "m", Device: "d", Start: 2}
	case 2:
		return state.FenceAttempted{Term: term, NodeID: id, Attempt: member.Attempt{
			Method: "m", Device: "d", Outcome: "failed", Start: 3, Late: pick(8) == 0,
		}}
	case 3:
		return state.FenceSeen{Term: term, Node: id.Node, Alive: id.Incarnation * uint64(pick(2)), Outlets: []member.Outlet{{
			Device: fmt.Sprint("d", pick(3)), Power: oneOf(pick, "on", "off", "no answer"), Stamp: int64(pick(9)),
		}}}
	case 4:
		return state.FenceReleased{Term: term, NodeID: id}
	case 5:
		return state.FenceManual{Node: id.Node, ManualFence: member.ManualFence{Operator: "root", Fenced: true}}
	case 6, 7, 8, 9:
		return state.LeaseEnded{Term: term, NodeID: id, Silent: int64(pick(5)) * 5}
	case 10, 11, 12:
		return state.FenceAcknowledged{Term: term, NodeID: id, Operator: "root"}
	}
	return state.FenceSucceeded{Term: term, NodeID: id, By: "m/d", Power: pick(8) == 0}
}

// deny ends a wait: one in a deadlock if there is one, or any that has a timeout.
func (c *chooser) deny(s *state.State) state.Command {
	if cycles, _ := s.Locks().Deadlocks(1000, true); len(cycles) > 0 && c.pick(3) > 0 {
		if d, ok := cycles[0].Denial(); ok {
			return state.Deny{Term: c.term(s), Session: uint64(d.Session), Lock: d.ID, Reason: d.Reason, Since: d.Since, Cycle: d.Cycle}
		}
	}
	d := state.Deny{Term: c.term(s), Session: c.session(s), Lock: lock.ID(1 + c.pick(30)), Reason: reason.TimedOut}
	s.Locks().Watch(0, func(w lock.Watching) bool {
		d.Session, d.Lock, d.Since = uint64(w.Session), w.ID, w.Since
		return c.pick(3) > 0
	})
	return d
}

// service is about masters, lock servers and the breaker.
func (c *chooser) service(s *state.State) state.Command {
	pick, server := c.pick, fmt.Sprint("s", c.pick(3))
	switch pick(13) {
	case 0, 1:
		begin := state.BeginTerm{Term: s.Term() + uint64(pick(3)), Server: server, Await: int64(pick(2) * pick(50))}
		if pick(4) == 0 {
			begin.Limits = state.Limits{
				Locks: uint64(pick(12)), Resources: uint64(pick(4)), Lockspaces: uint64(pick(3)), Sessions: uint64(pick(8)), InFlight: uint64(pick(6)),
			}
		}
		if s.Level() >= 5 {
			begin.Expiry = int64(pick(2) * pick(15))
		}
		return begin
	case 2:
		return state.ServerLeft{Server: oneOf(pick, server, c.node())}
	case 3:
		return state.ServerEntered{Server: server}
	case 4:
		return state.ServerEntered{Server: c.node(), BootID: fmt.Sprint("boot", pick(4)), Follows: pick(2) == 0}
	case 5:
		return state.PauseFencing{Term: s.Term(), Reason: "many", Operator: oneOf(pick, "", "root")}
	case 6:
		return state.ResumeFencing{Term: s.Term(), Operator: "root"}
	case 7:
		return state.ForgetVanished{Term: c.term(s), Nodes: slices.Clone(s.Vanished()[:pick(len(s.Vanished())+1)])}
	case 8:
		return state.ClockAdvanced{Term: c.term(s), Clock: s.Clock() + int64(pick(20))}
	}
	if s.Index()%3 > 0 {
		return disk(s)
	}
	switch s.Index() / 3 % 3 {
	case 0:
		return state.HoldLevel{Term: s.Term(), Operator: "root"}
	case 1:
		return state.RaiseLevel{Term: s.Term(), Level: s.Level() + 1, Release: "v1"}
	}
	return state.Check{Index: s.Index(), Digest: s.Digest()}
}

// disk is about the disks of lock servers. It follows from the log index, so that the other
// commands stay as they are without it.
func disk(s *state.State) state.Command {
	n := s.Index() / 3
	disk := state.Disk{Server: fmt.Sprint("s", n/3%3), Generation: fmt.Sprint("g", n%7)}
	replacements := s.Disks().Replacements
	for _, d := range s.Disks().Admitted {
		if !s.IsServer(d.Server) {
			return state.RemoveDisk{Term: s.Term(), Server: d.Server}
		}
	}
	switch {
	case s.Disks().Cluster == "":
		return state.FoundCluster{Term: s.Term(), Cluster: "c", Disks: []state.Disk{disk, {Server: "s0", Generation: "g9"}}}
	case len(replacements) > 0:
		return state.AdmitDisk{Term: s.Term(), Disk: replacements[0].Disk}
	}
	if n%3 < 2 {
		return configure(s, n)
	}
	replace := state.ReplaceDisk{Term: s.Term(), Replacement: state.Replacement{Disk: disk, Operator: "root"}}
	if n%4 == 1 {
		replace.Operator, replace.Clock = "", s.Clock()+int64(n)
	}
	return replace
}

// configure changes the configuration, but not the limits.
func configure(s *state.State, n uint64) state.Command {
	return state.Configure{Term: s.Term(), Limits: s.Limits(), Configuration: state.Configuration{
		Version: s.Configuration().Version + 1, Files: fmt.Append(nil, n), Servers: []string{"s0", "s1", "s2"}[:1+n/3%3], Operator: "root",
	}}
}

// batch is one request of a session, mostly the next in line; now and then one that comes
// again, or one after a gap.
func (c *chooser) batch(s *state.State, session uint64) *state.Batch {
	applied := s.Applied(session)
	r := c.request(s, session)
	r.Seq = applied + 1
	switch c.pick(40) {
	case 0:
		r.Seq -= min(r.Seq, uint64(c.pick(4)))
	case 1:
		r.Seq++
	}
	return batch(group(session, applied-min(applied, uint64(c.pick(4))), r))
}

// request is one that a session may make in a lockspace that it has joined.
func (c *chooser) request(s *state.State, session uint64) state.Request {
	pick := c.pick
	var joined []*lock.SpaceState
	for sp := range s.Locks().Spaces(lock.Session(session)) {
		joined = append(joined, sp)
	}
	if len(joined) == 0 || pick(15) == 0 {
		r := oneOf(pick, c.joins...)
		r.Op = state.OpJoin
		return r
	}

	sp := joined[pick(len(joined))]
	r := state.Request{Lockspace: sp.Number, Lock: lock.ID(1 + pick(6)), Name: fmt.Appendf(nil, "r%d", pick(3))}
	switch n := pick(100); {
	case n < 25 && sp.Policy != retained.PolicyLease:
		c.mount(s, session, &r)
	case n < 40 && sp.Policy == retained.PolicyFence:
		c.view(s, session, &r)
	case n < 80:
		c.lock(&r)
	case n < 92:
		c.byteRange(&r)
	default:
		c.others(s, &r)
	}
	return r
}

// view makes a request what the session needs next as a member of the lockspace.
func (c *chooser) view(s *state.State, session uint64, r *state.Request) {
	pick := c.pick
	r.Name = nil
	r.Op = state.OpEnterView
	if v := s.Views().View(r.Lockspace); v != nil && v.Member(session) != nil {
		r.Op = state.OpConfirmView
		r.View, r.Phase = v.Number, v.Phase
		r.Flags, r.JID = lock.Flags(pick(2)), uint32(pick(3))
		if pick(8) == 0 {
			r.Op = state.OpLeaveView
			r.Flags = lock.Flags(pick(2)) * state.ViewWithdraws
		}
	}
}

// mount makes a request what the session's mount of the lockspace needs next.
func (c *chooser) mount(s *state.State, session uint64, r *state.Request) {
	pick := c.pick
	r.Name = nil
	sp, _ := s.Journals().Space(r.Lockspace)
	m, mounts := sp.Mount(session)
	if !mounts {
		r.Op = state.OpMount
		r.Journals = 3
		r.Flags = lock.Flags(pick(8)/7) * state.MountSpectator
		return
	}

	if s.Journals().MayRecover(r.Lockspace, session) && pick(2) == 0 {
		r.Op = state.OpLock
		r.Name = fmt.Appendf(nil, "r%d", pick(3))
		r.Mode = lock.Mode(pick(6))
		r.Flags = lock.Recovery
		return
	}

	r.Op = oneOf(pick, state.OpMount, state.OpMounted, state.OpRecovered, state.OpUnmount, state.OpWithdraw, state.OpLeave)
	if m.State == journal.First && pick(4) > 0 {
		r.Op = state.OpMounted
	}
	for jid := range sp.Journals {
		if sp.Journals[jid].Replayer == session && pick(4) > 0 {
			r.Op = state.OpRecovered
			r.JID = uint32(jid)
			r.Value = oneOf(pick, nil, nil, []byte("i/o error"))
		}
	}
}

// lock makes a request one about a lock.
func (c *chooser) lock(r *state.Request) {
	pick := c.pick
	r.Mode = lock.Mode(pick(6))
	r.Owner = uint64(pick(3))
	switch n := pick(20); {
	case n < 10:
		r.Op = state.OpLock
		r.Flags = oneOf(pick, 0, 0, 0, 0, lock.NoQueue, lock.Persistent, lock.Persistent|lock.ValBlk, lock.Orphan, lock.NoOrder, lock.HeadQue,
			lock.Recovery, lock.Recovery, lock.NoCallbacks, lock.ValBlk, lock.AltPR, lock.Cached, lock.Cached)
	case n < 14:
		r.Op = state.OpConvert
		r.Value = fmt.Append(nil, "value", pick(100))
		r.Flags = oneOf(pick, 0, 0, lock.ValBlk, lock.QueCvt, lock.ConvDeadlk, lock.NoOrder, lock.NoDlckWt, lock.Recovery, lock.IvValBlk)
	case n < 18:
		r.Op = state.OpUnlock
		r.Flags = oneOf(pick, 0, 0, lock.ValBlk)
		r.Lock += lock.ID(pick(2) * 10) // as the acknowledgement of a request for a range
		return
	default:
		r.Op = oneOf(pick, state.OpCancel, state.OpInUse)
		r.Lock += lock.ID(pick(2) * 10)
		return
	}
	if pick(3) == 0 {
		r.Timeout = 1000
		r.Flags |= lock.Timeout
	}
}

// byteRange makes a request one about a byte range.
func (c *chooser) byteRange(r *state.Request) {
	pick := c.pick
	r.Op = oneOf(pick, state.OpRangeLock, state.OpRangeLock, state.OpRangeLock, state.OpRangeUnlock, state.OpRangeTest, state.OpRangeClose)
	r.Lock += 10
	r.Flags = oneOf(pick, 0, 0, 0, 0, lock.NoQueue, lock.RangeFlock, lock.ValBlk)
	if r.Op != state.OpRangeUnlock && r.Op != state.OpRangeClose {
		r.Mode = oneOf(pick, lock.PR, lock.EX, lock.EX)
	}
	r.Range = state.Range{Owner: uint64(pick(2)), Start: uint64(pick(8)), End: uint64(4 + pick(8)), Skip: uint64(pick(8) / 6)}
}

// others makes a request one about locks of other sessions, or one that makes no sense.
func (c *chooser) others(s *state.State, r *state.Request) {
	pick := c.pick
	switch pick(12) {
	case 0, 1, 2:
		r.Op = state.OpWithdraw
		r.Name = oneOf(pick, nil, []byte("r"), []byte("\xff1"))
	case 3, 4, 5:
		r.Op = state.OpDrop
		r.Name = oneOf(pick, nil, []byte("r"), []byte("\xff1"))
		r.Node = []byte(oneOf(pick, "", "", c.node()))
	case 6, 7:
		r.Op = state.OpPurge
		r.Lock = lock.ID(pick(2) * pick(20))
	case 8, 9:
		r.Op = state.OpQuery
		r.Mode = lock.Mode(pick(6))
	case 10:
		r.Op = state.OpLeave
		r.Flags = lock.Flags(pick(2)) * state.LeaveForce
	default:
		r.Op = state.Op(pick(30))
		r.Lockspace = uint32(pick(5))
	}
}

// script makes a log of n commands.
func script(pick source, n int) []state.Command {
	s, c := state.New(), newChooser(pick)
	commands := []state.Command{state.BeginTerm{Term: 1, Server: "s1"}}
	for len(commands) < n {
		s.Apply(uint64(len(commands)), 0, commands[len(commands)-1])
		commands = append(commands, c.command(s))
	}
	return commands
}
