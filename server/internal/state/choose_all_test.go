package state_test

import (
	"fmt"
	"slices"

	"lock_gulmd/proto/names"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

// narrow limits a log to a few nodes, lockspaces and topics, because rare states need several commands about the same thing.
func (c *chooser) narrow() {
	c.nodes = c.nodes[:2+c.pick(3)]
	c.joins = []state.Request{oneOf(c.pick, c.joins...), oneOf(c.pick, c.joins...), oneOf(c.pick, c.joins...)}[c.pick(3):]
	for range 1 + c.pick(2) {
		c.topics = append(c.topics, oneOf(c.pick, c.anyLock, c.orphan, c.orphan, c.inode, c.inode, c.mount, c.view, c.anyRange))
	}
	c.flags = oneOf(c.pick, 0, member.Unimportant)
	c.calm = oneOf(c.pick, 0, 1, 8)
}

// anyCommand is command with all that the cluster's level allows, also what leftModel cannot follow. It needs narrow.
func (c *chooser) anyCommand(s *state.State) state.Command {
	for {
		command := c.vary(s, c.anyKind(s))
		if raise, ok := command.(state.RaiseLevel); codec.Level(command) <= s.Level() && (!ok || raise.Level <= codec.Newest) {
			return command
		}
	}
}

func (c *chooser) anyKind(s *state.State) state.Command {
	pick, doubt := c.pick, s.Doubt()
	var unused []byte
	for sp := range s.Locks().Spaces(0) {
		if len(sp.Members) == 0 && sp.KeepValues {
			unused = []byte(sp.Name)
		}
	}
	marked := slices.IndexFunc(c.nodes, func(node string) bool { return s.Members().Pin(node).Marked != 0 })
	switch {
	case doubt.Term > s.Term():
		return state.BeginTerm{Term: doubt.Term, Server: "s2", Await: int64(pick(50))}
	case marked >= 0 && pick(8) == 0:
		return state.SettlePins{Term: c.term(s), Marked: s.Members().Pin(c.nodes[marked]).Marked, Count: pick(2) == 0}
	case len(doubt.Ahead) > 0 && pick(4) == 0:
		machine := doubt.Ahead[0]
		machine.BootID = "later"
		return state.AheadRebooted{Term: c.term(s), Machine: machine}
	case doubt.Open() && pick(6) == 0:
		return state.CloseDoubt{Term: c.term(s), MountsLost: pick(2) == 0}
	case doubt.Open() && len(s.Members().Pending()) > 0 && pick(4) == 0:
		return state.RequireFence{Term: c.term(s), NodeID: oneOf(pick, s.Members().Pending()...)}
	case doubt.Open() && pick(6) == 0:
		return state.Expire{Term: c.term(s), NodeID: oneOf(pick, c.id(s), member.NodeID{Node: c.node()}), Seen: s.Index()}
	case !doubt.Open() && pick(1+c.calm) > 0:
		return c.batch(s, c.session(s))
	case len(s.Members().Pending())+len(s.Members().Held()) > 0 && pick(5) == 0:
		return c.fence(s) // with few sessions command draws only logins, which a failed node cannot make
	case slices.ContainsFunc(c.nodes, s.MayReturn) && pick(3) == 0:
		return state.NodeReturn{Term: c.term(s), NodeID: c.id(s)}
	case len(unused) > 0 && pick(4) == 0:
		return state.DropValues{Lockspace: unused}
	case pick(7) == 0:
		return c.rare(s)
	}
	return c.command(s)
}

// rare makes the commands that command draws seldom or never.
func (c *chooser) rare(s *state.State) state.Command {
	pick, term, id := c.pick, c.term(s), c.id(s)
	switch pick(16) {
	case 0:
		ahead := state.FoundAhead{Term: term, Machine: state.Machine{Node: id.Node, BootID: "boot0", Hardware: "name=" + id.Node}}
		return oneOf[state.Command](pick, ahead, state.OpenDoubt{Term: s.Term() + 1000, Absent: []string{"s1"}})
	case 1:
		kill := state.ReportKill{NodeID: id, Report: uint64(pick(9)), Lockspace: "app", Lock: "r0"}
		return oneOf[state.Command](pick, kill, state.InvalidateValues{Term: term}, state.ContinueRelease{})
	case 2:
		return state.EndHolds{Term: term, Clock: s.Clock() + int64(pick(9)), Session: uint64(pick(20))}
	case 3:
		return state.FenceAcknowledged{Term: term, NodeID: id, Operator: "root"}
	case 4, 5, 6:
		return state.Expire{Term: term, NodeID: id, Seen: s.Index()}
	case 7:
		return c.service(s)
	case 8:
		return c.fence(s)
	case 9, 10:
		return c.login(s)
	case 11:
		return state.MarkPins{Term: term, Nodes: c.nodes, Expiry: int64(pick(11))}
	case 12:
		return state.RefuteBoot{Term: term}
	}
	return state.Logout{Session: c.session(s)}
}

// vary sets the fields that command leaves empty.
func (c *chooser) vary(s *state.State, command state.Command) state.Command {
	pick := c.pick
	switch v := command.(type) {
	case state.BeginTerm:
		v.Booted = s.Level() >= 6 && pick(2) == 0
		return v
	case state.Login:
		c.varyLogin(s, &v)
		return v
	case state.Logout:
		v.Ended, v.Shutdown = pick(2) == 0, pick(3) == 0
		if (s.ClusterLease() > 0 || s.Level() >= state.FencingHoldLevel) && pick(3) == 0 {
			v.Clock, v.HoldUntil = s.Clock(), s.Clock()+int64(1+pick(20))
		}
		return v
	case state.Expire:
		v.Operator, v.Heard, v.Session = oneOf(pick, "", "", "", "root"), s.Clock(), oneOf(pick, 0, 0, c.session(s))
		v.Alive, v.Unknown = pick(4) == 0, pick(4) == 0
		v.Revocable = v.Operator == "" && pick(2) == 0
		return v
	case state.LeaseEnded:
		if n, _ := s.Members().Node(v.Node); s.Level() >= 4 {
			v.Heard = n.Fence.Heard
		}
		return v
	case state.FenceStarted:
		v.PowerOn = state.Box([]member.Feed{feedA, feedB}[:pick(3)]...)
		return v
	case state.FenceSucceeded:
		v.StayOff = state.Box([]string{feedA.Method}[:pick(2)]...)
		return v
	case state.FenceSeen:
		v.Outlets[0].Cut = pick(3) == 0
		return v
	case state.ResumeFencing:
		v.Operator = oneOf(pick, "", "root")
		return v
	case state.HoldLevel:
		v.Operator = oneOf(pick, "", "root")
		return v
	case state.ServerEntered:
		v.Hardware, v.Replaces = "name="+v.Server, nodeIDOf(s, v.Server).Incarnation*uint64(pick(2))
		return v
	case state.Configure:
		v.Servers, v.Removed = append(v.Servers, c.nodes[0]), []string{c.node()}[:pick(2)]
		return v
	case *state.Batch:
		c.varyRequest(s, v.Groups[0].Session, &v.Groups[0].Requests[0])
	}
	return command
}

func (c *chooser) varyLogin(s *state.State, l *state.Login) {
	pick := c.pick
	n, _ := s.Members().Node(l.Node)
	if n.State == member.LoggedIn && l.Replaces == 0 {
		l.BootID, l.Hardware = n.BootID, n.Hardware
	} else if n.Fence.Power && pick(2) == 0 {
		l.BootID = fmt.Sprint("boot", s.Index())
	}
	l.Configuration, l.Expiry, l.Job = s.Configuration().Version, int64(pick(11)), member.JobWait(pick(8)/3*pick(2))
	l.Flags |= c.flags | oneOf(pick, 0, member.Locked, member.Unimportant)
	if s.ClusterLease() > 0 || pick(20) == 0 {
		l.Flags |= member.Unfenced | member.Unimportant
	}
	if pick(4) == 0 {
		l.Watchdog, l.WatchdogUse = names.DecodeWatchdog(int64(pick(3))*1000), member.WatchdogUse(pick(int(member.WatchdogPaused)+1))
	}
	if first := s.Members().FirstSession(l.Node, func(*member.Session) bool { return true }); first != nil {
		l.EndsWithdrawal = first.Withdrawal * uint64(pick(2))
		if pick(2) == 0 {
			l.LoginID[1] = 1
			l.Program = member.Program{Daemon: first.Number, PID: 7, User: "app", OnEnd: member.ProgramEnd(pick(3))}
		}
	}
	if s.Level() >= state.FirstLevel {
		l.First = []state.Request{
			{Op: state.OpJoin, Name: []byte("jobs")}, {Op: state.OpLock, Lock: 1, Name: []byte("r0"), Mode: lock.EX},
		}[:pick(3)]
	}
}

func (c *chooser) varyRequest(s *state.State, session uint64, r *state.Request) {
	pick := c.pick
	if r.Op != state.OpJoin && pick(3) > 0 {
		*r = state.Request{Seq: r.Seq, Lockspace: r.Lockspace, Lock: lock.ID(1 + pick(4)), Name: fmt.Appendf(nil, "r%d", pick(2))}
		oneOf(pick, c.topics...)(s, session, r)
	}
	if pick(4) > 0 {
		return
	}
	switch r.Op {
	case state.OpJoin:
		r.Flags |= oneOf(pick, state.JoinExclusive, state.JoinExisting, state.JoinKeepValues, state.JoinFairRanges)
		r.ValueLen = oneOf[uint8](pick, 0, 8, 64)
	case state.OpLock:
		if s.Level() >= member.AnnounceLevel {
			r.Announces, r.Announced = true, []byte(oneOf(pick, "", "n1:80", "\xff"))
		}
	case state.OpEnterView:
		r.Flags |= state.ViewRenews
	case state.OpPurge, state.OpInUse:
		r.Flags |= lock.Cached
	case state.OpUnlock:
		r.Flags |= oneOf(pick, lock.Orphan, lock.IvValBlk, lock.ForceUnlock)
	case state.OpMount:
		r.Journals = uint32(pick(5))
	default:
	}
}

// anyLock is lock with combinations of flags.
func (c *chooser) anyLock(_ *state.State, _ uint64, r *state.Request) {
	c.lock(r)
	for r.Op <= state.OpConvert && c.pick(2) == 0 {
		r.Flags |= oneOf(c.pick, lock.NoQueue, lock.NoQueue|lock.NoQueueBast, lock.ValBlk, lock.IvValBlk, lock.QueCvt, lock.ConvDeadlk, lock.Persistent,
			lock.NoDlckWt, lock.Expedite, lock.HeadQue, lock.NoOrder, lock.AltPR, lock.AltCW, lock.Recovery, lock.AwaitReports)
	}
}

// orphan makes a request that leaves or adopts an orphan.
func (c *chooser) orphan(s *state.State, session uint64, r *state.Request) {
	c.anyLock(s, session, r)
	if r.Op == state.OpLock {
		r.Flags |= oneOf(c.pick, lock.Persistent, lock.Persistent, lock.Orphan)
	}
}

// anyRange is byteRange with timeouts and delegated files.
func (c *chooser) anyRange(_ *state.State, _ uint64, r *state.Request) {
	switch c.pick(12) {
	case 0:
		r.Op, r.Mode, r.Name = state.OpLock, lock.EX, []byte(ranges.Delegation(string(r.Name)))
	case 1, 2, 3:
		r.Op, r.Lock = state.OpUnlock, r.Lock+lock.ID(c.pick(2)*10)
	case 4:
		c.byteRange(r)
		r.Flags, r.Timeout = r.Flags|lock.Timeout, 1000
	default:
		c.byteRange(r)
	}
}

// inode makes a request about an inode, or about the delegation of its range.
func (c *chooser) inode(s *state.State, session uint64, r *state.Request) {
	const delegation = 6 // the last number that request draws
	pick := c.pick
	r.Name, r.Mode = fmt.Appendf(nil, "%8x%16x", oneOf(pick, 2, 2, 5), 100+pick(2)), oneOf(pick, lock.PR, lock.EX)
	switch pick(12) {
	case 0, 1:
		r.Op, r.Lock, r.Flags, r.Name = state.OpLock, delegation, lock.Delegation, []byte(ranges.InodeDelegation(0))
	case 2:
		r.Op, r.Lock, r.Flags = state.OpConvert, delegation, oneOf(pick, lock.Delegation, ranges.FlagsSettle, ranges.FlagsTakeBack)
	case 3:
		r.Op, r.Lock = oneOf(pick, state.OpAdmit, state.OpUnlock), delegation
		r.Owner, r.Flags = uint64(pick(3)), oneOf(pick, 0, 0, lock.Recovery, lock.NoQueue)
	case 4, 5:
		r.Op, r.Mode, r.Flags = state.OpLock, lock.Mode(pick(6)), lock.Report|oneOf(pick, 0, lock.ValBlk, lock.IvValBlk)
	default:
		c.anyLock(s, session, r)
	}
}

// recovery begins a new cluster with the state, as from a backup.
func (c *chooser) recovery(s *state.State) state.Recovery {
	return state.Recovery{
		Term: s.RecoveryTerm(0), Operator: "root", Nodes: []state.RecoveredNode{{Name: c.node()}}, Unused: slices.Clone(c.nodes[:c.pick(2)]),
		Disks: state.Disks{Cluster: fmt.Sprint("c", s.Index()), Version: 1, Admitted: []state.Disk{{Server: "s1", Generation: "g"}}},
	}
}
