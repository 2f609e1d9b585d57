package state_test

import (
	"testing"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

const (
	pinTimeout = 20_000
	pinExpiry  = 6000
	physical   = "uuid=1 mac=1"
)

// guardLogin is a login of the node daemon of "a".
func guardLogin(boot string, use member.WatchdogUse, watchdog int64) state.Login {
	l := login("a", boot, 1)
	l.Hardware, l.Expiry, l.WatchdogUse, l.Watchdog = physical, pinExpiry, use, names.DecodeWatchdog(watchdog)
	return l
}

// arm logs the node daemon of "a" in, and returns its session.
func (c *cluster) arm(boot string, watchdog int64) uint64 {
	c.Helper()
	c.must(guardLogin(boot, member.WatchdogRaise, 0))
	return c.must(guardLogin(boot, member.WatchdogAlways, watchdog)).Login.Number
}

// changePin takes both steps.
func (c *cluster) changePin(count bool) {
	c.Helper()
	c.must(state.MarkPins{Term: c.Term(), Nodes: []string{"a"}, Expiry: pinExpiry})
	c.must(state.SettlePins{Term: c.Term(), Marked: c.next, Count: count})
}

func (c *cluster) wantPin(isSet, counts bool) {
	c.Helper()
	c.survives()
	if p := c.Members().Pin("a"); p.IsSet() != isSet || p.Counts != counts {
		c.Fatalf("the pin is %+v; want set: %v, counts: %v", p, isSet, counts)
	}
}

func (c *cluster) wantJoin(session uint64, want reason.Reason) {
	c.Helper()
	if got := c.ask(session, state.Request{Op: state.OpJoin, Name: []byte("gfs")}).Reason; got != want {
		c.Fatalf("join: %v, want %v", got, want)
	}
}

// pinned returns a cluster with the session of a pinned node daemon that has joined a lockspace.
func pinned(t *testing.T) (*cluster, uint64) {
	t.Helper()
	c := raisedTo(t, 6)
	daemon := c.arm("boot1", pinTimeout)
	c.changePin(true)
	c.wantPin(true, true)
	c.wantJoin(daemon, reason.None)
	return c, daemon
}

// second logs another process of "a" in, which joins a lockspace.
func (c *cluster) second(p member.Program) uint64 {
	c.Helper()
	l := guardLogin("boot1", member.WatchdogRaise, 0)
	l.LoginID, l.Program = member.LoginID{2}, p
	session := c.must(l).Login.Number
	c.wantJoin(session, reason.None)
	return session
}

func TestPin_RejectsWhatLeavesLocksUnguardedUntilItIsDropped(t *testing.T) {
	repeat := func(use member.WatchdogUse, watchdog int64) func(*cluster, uint64) state.Command {
		return func(*cluster, uint64) state.Command { return guardLogin("boot1", use, watchdog) }
	}
	persistent := lockOn("x", lock.EX)
	persistent.Flags = lock.Persistent
	for name, prepare := range map[string]func(c *cluster, daemon uint64) state.Command{
		"longer timeout":     repeat(member.WatchdogAlways, pinTimeout+2),
		"raised timeout":     repeat(member.WatchdogRaise, pinTimeout+2),
		"idle mode":          repeat(member.WatchdogFeedIdle, pinTimeout-1),
		"asks for idle mode": repeat(member.WatchdogAlways, pinTimeout-1),
		"no watchdog":        repeat(member.WatchdogAlways, 0),
		"withdrawn":          repeat(member.WatchdogWithdrawn, 0),
		"void":               repeat(member.WatchdogRaise, names.WatchdogVoid),
		"pause without locks": func(c *cluster, daemon uint64) state.Command {
			c.ask(daemon, state.Request{Op: state.OpLeave, Lockspace: 1})
			c.must(state.PauseFencing{Term: 1, Operator: "root"})
			return guardLogin("boot1", member.WatchdogPausing, 0)
		},
		"logout before a direct login": func(c *cluster, daemon uint64) state.Command {
			c.second(member.Program{})
			return state.Logout{Session: daemon}
		},
		"shutdown with KeepLocks": func(c *cluster, daemon uint64) state.Command {
			c.second(member.Program{Daemon: daemon, OnEnd: member.KeepLocks})
			return state.Logout{Session: daemon, Shutdown: true}
		},
		"logout with a persistent lock": func(c *cluster, daemon uint64) state.Command {
			c.ask(daemon, persistent)
			return state.Logout{Session: daemon}
		},
		"logout with an orphan": func(c *cluster, daemon uint64) state.Command {
			program := c.second(member.Program{Daemon: daemon})
			c.ask(program, persistent)
			c.must(state.Logout{Session: program, Ended: true})
			return state.Logout{Session: daemon}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, daemon := pinned(t)
			command := prepare(c, daemon)
			c.rejects(command, reason.WatchdogPinned)
			c.must(state.MarkPins{Term: 1, Nodes: []string{"a"}})
			marked := c.next
			c.wantPin(true, false)
			c.rejects(command, reason.WatchdogPinned)
			c.must(state.SettlePins{Term: 1, Marked: marked})
			c.wantPin(false, false)
			c.must(command)
		})
	}
}

func TestPin_AcceptsALogoutWhoseWatchdogStaysArmed(t *testing.T) {
	c, daemon := pinned(t)
	direct := c.second(member.Program{})
	c.must(state.Logout{Session: daemon, StaysArmed: true})
	c.wantJoin(direct, reason.WatchdogPinned)

	unarmed := c.must(guardLogin("boot1", member.WatchdogRaise, 0)).Login.Number
	c.rejects(state.Logout{Session: unarmed, StaysArmed: true}, reason.WatchdogPinned)
}

func TestPin_OutlastsOrdinaryLogoutsAndBoots(t *testing.T) {
	c, daemon := pinned(t)
	c.ask(daemon, lockOn("x", lock.EX))
	c.must(state.Logout{Session: c.second(member.Program{})})
	c.must(guardLogin("boot1", member.WatchdogAlways, pinTimeout-2))
	c.must(state.Logout{Session: daemon, Shutdown: true})
	c.wantJoin(c.arm("boot2", pinTimeout), reason.None)
	c.must(state.FenceSucceeded{Term: 1, NodeID: c.expire("a")})
	c.wantPin(true, true)
}

func TestPin_LaterBootJoinsOnlyUnderAWatchdogThatFits(t *testing.T) {
	virtual := guardLogin("boot2", member.WatchdogRaise, pinTimeout)
	virtual.Hardware = "uuid=1"
	for name, l := range map[string]state.Login{
		"none":    guardLogin("boot2", member.WatchdogRaise, 0),
		"longer":  guardLogin("boot2", member.WatchdogRaise, pinTimeout+2),
		"idle":    guardLogin("boot2", member.WatchdogRaise, pinTimeout-1),
		"virtual": virtual,
	} {
		t.Run(name, func(t *testing.T) {
			c, daemon := pinned(t)
			c.must(state.Logout{Session: daemon})
			later := c.must(l).Login.Number
			c.wantJoin(later, reason.WatchdogPinned)
			c.changePin(false)
			c.wantJoin(later, reason.None)
		})
	}
}

func TestPin_LimitsTheExpiryTime(t *testing.T) {
	c, daemon := pinned(t)
	longer := guardLogin("boot1", member.WatchdogKeep, 0)
	longer.Expiry = 2 * pinExpiry
	for i, want := range []int64{pinExpiry, longer.Expiry} {
		c.must(state.BeginTerm{Term: uint64(2 + i), Server: "s1", Expiry: longer.Expiry})
		if x, _ := c.Members().Session(daemon); x.Expiry != want {
			t.Errorf("a new term gives %d ms, want %d", x.Expiry, want)
		}
		if got := c.must(longer).Login.Expiry; got != want {
			t.Errorf("a login gives %d ms, want %d", got, want)
		}
		c.changePin(false)
	}
}

func TestPin_NoneForANodeThatMayOutlastItsWatchdog(t *testing.T) {
	for name, change := range map[string]func(c *cluster, daemon uint64){
		"direct login": func(c *cluster, _ uint64) { c.second(member.Program{}) },
		"KeepLocks":    func(c *cluster, daemon uint64) { c.second(member.Program{Daemon: daemon, OnEnd: member.KeepLocks}) },
		"idle mode":    func(c *cluster, _ uint64) { c.must(guardLogin("boot1", member.WatchdogFeedIdle, pinTimeout+1)) },
		"expired":      func(c *cluster, _ uint64) { c.expire("a") },
		"":             func(c *cluster, daemon uint64) { c.second(member.Program{Daemon: daemon}) },
	} {
		t.Run(name, func(t *testing.T) {
			c := raisedTo(t, 6)
			change(c, c.arm("boot1", pinTimeout))
			c.changePin(true)
			c.wantPin(name == "", name == "")
		})
	}
}

func TestSettlePins_ConcernsOnlyTheNewestMarkOfItsTerm(t *testing.T) {
	c, _ := pinned(t)
	mark := state.MarkPins{Term: 1, Nodes: []string{"a", "unknown"}}
	c.must(mark)
	first := c.next
	c.must(mark)
	second := c.next
	c.must(state.SettlePins{Term: 1, Marked: first})
	c.rejects(state.SettlePins{Term: 1}, reason.NotPending)
	c.must(state.BeginTerm{Term: 2, Server: "s2"})
	c.rejects(state.SettlePins{Term: 1, Marked: second}, reason.StaleTerm)
	c.rejects(mark, reason.StaleTerm)
	c.wantPin(true, false)
}

func TestPin_CountsOnlyInADoubtThatOneBadDiskExplains(t *testing.T) {
	for name, command := range map[string]state.Command{
		"":              state.OpenDoubt{Term: 2000, Absent: []string{"s2"}},
		"single server": state.OpenDoubt{Term: 2000},
		"late doubt":    state.FoundAhead{Term: 1, Machine: state.Machine{Node: "b"}},
	} {
		t.Run(name, func(t *testing.T) {
			c, _ := pinned(t)
			c.must(command)
			c.wantPin(true, name == "")
			c.must(state.MarkPins{Term: 1, Nodes: []string{"a"}})
			c.rejects(state.SettlePins{Term: 1, Marked: c.next, Count: true}, reason.NotPending)
		})
	}
}

func TestRecover_DropsPins(t *testing.T) {
	c, _ := pinned(t)
	recovery := state.Recovery{Term: 2000, Operator: "root", Disks: state.Disks{Cluster: "new"}}
	if why := c.Recover(c.next+1, 0, recovery); why != reason.None {
		t.Fatal(why)
	}
	if p := c.Members().Pin("a"); p.IsSet() {
		t.Errorf("the pin is %+v", p)
	}
}

func TestPin_KeepsItsNodeFromBeingForgotten(t *testing.T) {
	c, daemon := pinned(t)
	c.must(state.Logout{Session: daemon})
	version := state.Configuration{Version: 1, Files: []byte("x"), Servers: []string{"s1"}, Removed: []string{"a"}}
	removal := state.Configure{Term: 1, Configuration: version}
	c.must(state.ForgetHosts{Hosts: []string{"a"}})
	c.wantPin(true, true)
	if got := c.do(removal).Reason; got != reason.InUse {
		t.Fatalf("removal: %v", got)
	}
	c.wantPin(true, true)
	c.changePin(false)
	c.must(removal)
	if _, known := c.Members().Node("a"); known {
		t.Error("the node is not forgotten")
	}
}

func TestPin_AcceptsALogoutThatEndsNoWatchdog(t *testing.T) {
	c, daemon := pinned(t)
	direct := c.second(member.Program{})
	persistent := lockOn("x", lock.EX)
	persistent.Flags = lock.Persistent
	c.ask(direct, persistent)
	c.must(state.Logout{Session: daemon, StaysArmed: true})
	c.must(state.Logout{Session: direct})
	c.must(state.Logout{Session: c.must(guardLogin("boot2", member.WatchdogRaise, 0)).Login.Number})
	c.wantPin(true, true)
}

func TestPin_ProgramJoinsOnlyUnderAWatchdogThatFits(t *testing.T) {
	c, daemon := pinned(t)
	c.must(state.Logout{Session: daemon})
	l := guardLogin("boot2", member.WatchdogRaise, 0)
	l.LoginID, l.Program = member.LoginID{2}, member.Program{Daemon: c.arm("boot2", pinTimeout+2)}
	program := c.must(l).Login.Number
	c.wantJoin(program, reason.WatchdogPinned)
	c.arm("boot2", pinTimeout)
	c.wantJoin(program, reason.None)
}
