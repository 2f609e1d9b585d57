package state_test

import (
	"fmt"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// tenants is a cluster whose nodes have daemons, and applications of several users.
type tenants struct {
	*cluster
	daemons map[string]uint64
	count   int
}

var tenantNodes = []string{"a", "b", "c", "d", "e"}

func newTenants(t *testing.T, level uint32, limits state.Limits) *tenants {
	t.Helper()
	x := &tenants{cluster: newCluster(t, limits), daemons: map[string]uint64{}}
	x.must(state.RaiseLevel{Term: 1, Level: level})
	for _, node := range tenantNodes {
		x.daemons[node] = x.must(x.loginOf(node, "gulm_noded", "")).Login.Number
	}
	return x
}

// fast is do without the check of the state, which would take most of the time.
func (x *tenants) fast(c state.Command) state.Result {
	x.next++
	return x.Apply(x.next, int64(x.next), c)
}

// loginOf returns a new login, through the node's daemon if there is a user.
func (x *tenants) loginOf(node, process, user string) state.Login {
	x.count++
	c := login(node, "boot1", 9)
	copy(c.LoginID[1:], fmt.Sprint(x.count))
	c.Process = process
	if user != "" {
		c.Program = member.Program{Daemon: x.daemons[node], PID: uint32(x.count), User: user}
	}
	return c
}

func (x *tenants) start(node, user string) uint64 {
	return x.fast(x.loginOf(node, "job", user)).Login.Number
}

func (x *tenants) request(session uint64, req state.Request) lock.Reply {
	applied := x.Applied(session)
	req.Seq = applied + 1
	return x.fast(batch(group(session, applied, req))).Replies[0].Reply
}

// use is one way to use up a limit. It takes one more, given a lockspace of the session and a new number.
type use func(x *tenants, session uint64, lockspace uint32, id int) reason.Reason

func newLock(lockspace uint32, id int, flags lock.Flags) state.Request {
	return state.Request{Op: state.OpLock, Lockspace: lockspace, Lock: lock.ID(id), Name: fmt.Append(nil, id), Mode: lock.EX, Flags: flags}
}

func useLock(x *tenants, session uint64, lockspace uint32, id int) reason.Reason {
	return x.request(session, newLock(lockspace, id, 0)).Reason
}

func useOrphan(x *tenants, session uint64, lockspace uint32, id int) reason.Reason {
	return x.request(session, newLock(lockspace, id, lock.Persistent)).Reason
}

func useConvertedOrphan(x *tenants, session uint64, lockspace uint32, id int) reason.Reason {
	req := newLock(lockspace, id, 0)
	req.Mode = lock.NL
	if why := x.request(session, req).Reason; why != reason.None {
		return why
	}
	return x.request(session, state.Request{Op: state.OpConvert, Lock: lock.ID(id), Mode: lock.EX, Flags: lock.Persistent}).Reason
}

func useWait(x *tenants, session uint64, lockspace uint32, id int) reason.Reason {
	req := newLock(lockspace, id, 0)
	req.Name = fmt.Append(nil, "of ", session)
	return x.request(session, req).Reason
}

func useValue(x *tenants, session uint64, lockspace uint32, id int) reason.Reason {
	if why := useLock(x, session, lockspace, id); why != reason.None {
		return why
	}
	return x.request(session, state.Request{Op: state.OpUnlock, Lock: lock.ID(id), Flags: lock.ValBlk, Value: make([]byte, lock.DefaultValueLen)}).Reason
}

func newRange(op state.Op, lockspace uint32, start, end int) state.Request {
	req := state.Request{Op: op, Lockspace: lockspace, Name: []byte("file")}
	req.Range.Start, req.Range.End = uint64(start), uint64(end)
	if op == state.OpRangeLock {
		req.Mode, req.Flags = lock.PR, lock.NoQueue
	}
	return req
}

func useRange(x *tenants, session uint64, lockspace uint32, id int) reason.Reason {
	return x.request(session, newRange(state.OpRangeLock, lockspace, 2*id, 2*id)).Reason
}

func useHole(x *tenants, session uint64, lockspace uint32, id int) reason.Reason {
	if _, ranges, _ := x.Locks().Held(lock.Session(session)); ranges == 0 {
		return x.request(session, newRange(state.OpRangeLock, lockspace, 0, 1<<30)).Reason
	}
	return x.request(session, newRange(state.OpRangeUnlock, lockspace, 2*id, 2*id)).Reason
}

func useRangeWait(x *tenants, session uint64, lockspace uint32, id int) reason.Reason {
	req := newRange(state.OpRangeLock, lockspace, 0, 0)
	req.Lock, req.Range.Owner, req.Mode, req.Flags = lock.ID(id), uint64(id), lock.EX, 0
	return x.request(session, req).Reason
}

func useLockspace(x *tenants, session uint64, _ uint32, id int) reason.Reason {
	return x.request(session, state.Request{Op: state.OpJoin, Name: fmt.Append(nil, id)}).Reason
}

func useKeptLockspace(x *tenants, session uint64, _ uint32, id int) reason.Reason {
	r := x.request(session, state.Request{Op: state.OpJoin, Name: fmt.Append(nil, id), Flags: state.JoinKeepValues})
	if r.Reason != reason.None {
		return r.Reason
	}
	useValue(x, session, r.Number, id)
	return x.request(session, state.Request{Op: state.OpLeave, Lockspace: r.Number}).Reason
}

// take uses up to most in a session, and returns how many it got.
func (x *tenants) take(session uint64, lockspace string, flags lock.Flags, one use, most int) (n int) {
	joined := x.request(session, state.Request{Op: state.OpJoin, Name: []byte(lockspace), Flags: flags})
	for joined.Reason == reason.None && n < most {
		x.count++
		if one(x, session, joined.Number, x.count) != reason.None {
			break
		}
		n++
	}
	return n
}

// leak is a way to use up a limit until nothing more is granted.
type leak struct {
	limits state.Limits
	one    use
	join   lock.Flags
	// exits: each session ends, and leaves its locks behind.
	exits bool
}

func (l leak) run(x *tenants, node, user string, perSession int) {
	for more := true; more; {
		session := x.start(node, user)
		more = x.take(session, "leak", l.join, l.one, perSession) > 0
		if l.exits {
			x.fast(state.Logout{Session: session})
		}
	}
}

const tenantLocks, tenantSpaces = 2048, 256

var leaks = map[string]leak{
	"locks":           {limits: state.Limits{Locks: tenantLocks}, one: useLock},
	"resources":       {limits: state.Limits{Resources: tenantLocks}, one: useLock},
	"waiters":         {limits: state.Limits{Locks: tenantLocks}, one: useWait},
	"ranges":          {limits: state.Limits{Locks: tenantLocks}, one: useRange},
	"split ranges":    {limits: state.Limits{Locks: tenantLocks}, one: useHole},
	"range waiters":   {limits: state.Limits{Locks: tenantLocks}, one: useRangeWait},
	"orphans":         {limits: state.Limits{Locks: tenantLocks}, one: useOrphan, exits: true},
	"values":          {limits: state.Limits{Resources: tenantLocks}, one: useValue, join: state.JoinKeepValues},
	"lockspaces":      {limits: state.Limits{Lockspaces: tenantSpaces}, one: useLockspace},
	"kept lockspaces": {limits: state.Limits{Lockspaces: tenantSpaces}, one: useKeptLockspace},
}

// wantNeighboursServed: on node a, the kernel mounts and locks, and the jobs of these users run.
func (x *tenants) wantNeighboursServed(users ...string) {
	x.Helper()
	if n := x.take(x.daemons["a"], "dlm:data", 0, useLock, 4); n != 4 {
		x.Errorf("the kernel gets %d locks", n)
	}
	for _, user := range users {
		if x.take(x.start("a", user), "of "+user, 0, useLock, 1) != 1 {
			x.Errorf("the job of %s gets no lock", user)
		}
	}
}

// TestReserve_LeakSparesNeighbours: however a user leaks, on one node or on all, others continue, and the limit holds.
func TestReserve_LeakSparesNeighbours(t *testing.T) {
	for name, l := range leaks {
		for _, perSession := range []int{1, 5, 2 * tenantLocks} {
			t.Run(fmt.Sprint(name, "/", perSession), func(t *testing.T) {
				x := newTenants(t, lock.UserLevel, l.limits)
				for _, node := range tenantNodes {
					l.run(x, node, "nobody", perSession)
				}
				x.restart()
				if x.take(x.start("a", "nobody"), "leak", l.join, l.one, 9) != 0 {
					t.Error("the leak continues after a snapshot")
				}
				x.wantNeighboursServed("root", "alice")
				if full := x.Locks().Full(); full != (lock.Full{}) {
					t.Errorf("reached: %+v", full)
				}
				x.survives()
			})
		}
	}
}

// TestReserve_LeftoversOfSmallRunsSpareTheKernel: each run of the application looks like a user who has little.
func TestReserve_LeftoversOfSmallRunsSpareTheKernel(t *testing.T) {
	for name, l := range map[string]leak{
		"conversions, locks":     {limits: state.Limits{Locks: tenantLocks}, one: useConvertedOrphan},
		"conversions, resources": {limits: state.Limits{Resources: tenantLocks}, one: useConvertedOrphan},
		"values":                 {limits: state.Limits{Resources: tenantLocks}, one: useValue, join: state.JoinKeepValues},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTenants(t, lock.UserLevel, l.limits)
			for run, more := 0, true; more; run++ {
				session := x.start("a", "nobody")
				more = x.take(session, fmt.Sprint("run ", run), l.join, l.one, 100) > 0
				x.fast(state.Logout{Session: session})
			}
			if n := x.Locks().Counts().Resources; n < tenantLocks-tenantLocks/32 {
				t.Errorf("the application is rejected before the reserve, at %d", n)
			}
			x.restart()
			x.wantNeighboursServed("root", "alice")
			if x.take(x.start("a", "root"), "jobs", l.join, l.one, 1) != 1 {
				t.Error("a job of root can leave nothing behind")
			}
		})
	}
}

// TestReserve_LargeSessionSparesItsOwnUser: most services run as root, as its jobs do.
func TestReserve_LargeSessionSparesItsOwnUser(t *testing.T) {
	for _, name := range []string{"locks", "resources", "ranges", "values", "lockspaces"} {
		for _, user := range []string{"root", "alice"} {
			t.Run(name+"/"+user, func(t *testing.T) {
				l := leaks[name]
				x := newTenants(t, lock.UserLevel, l.limits)
				for _, node := range tenantNodes[:2] {
					x.take(x.start(node, user), "leak", l.join, l.one, 2*tenantLocks)
				}
				if x.take(x.start("a", user), "jobs", 0, useLock, 1) != 1 {
					t.Error("its job gets no lock")
				}
				x.wantNeighboursServed("bob")
			})
		}
	}
}

// TestReserve_ManyUsersSpareRoot: the last step is not for ordinary users, nor for the root of a container.
func TestReserve_ManyUsersSpareRoot(t *testing.T) {
	x := newTenants(t, lock.UserLevel, state.Limits{Locks: tenantLocks})
	for i := 0; x.take(x.start("a", fmt.Sprint("user", i)), "leak", 0, useLock, tenantLocks) > 0; i++ {
		if i > tenantLocks {
			t.Fatal("the reserve has no end")
		}
	}
	confined := x.loginOf("a", "app", "root")
	confined.Program.Lockspaces = []string{"leak"}
	if x.take(x.must(confined).Login.Number, "leak", 0, useLock, 1) != 0 {
		t.Error("the root of a container gets a lock")
	}
	got := 0
	for _, node := range tenantNodes {
		got += x.take(x.start(node, "root"), "jobs", 0, useLock, 9) + x.take(x.daemons[node], "dlm:data", 0, useLock, 9)
	}
	if got != tenantLocks/256 || x.Locks().Counts().Locks != tenantLocks {
		t.Errorf("root and the kernels get %d locks, and there are %d", got, x.Locks().Counts().Locks)
	}
}

func TestReserve_IsByNodeBelowUserLevel(t *testing.T) {
	for level, want := range map[uint32]int{lock.UserLevel - 1: 0, lock.UserLevel: 1} {
		x := newTenants(t, level, leaks["locks"].limits)
		leaks["locks"].run(x, "a", "nobody", tenantLocks)
		if got := x.take(x.start("a", "root"), "jobs", 0, useLock, 1); got != want {
			t.Errorf("level %d: root gets %d locks, want %d", level, got, want)
		}
	}
}

// leakSessions logs in on all nodes in turn, until each refuses.
func (x *tenants) leakSessions(nodes []string, process, user string) {
	for more := true; more; {
		more = false
		for _, node := range nodes {
			more = x.fast(x.loginOf(node, process, user)).Reason == reason.None || more
		}
	}
}

func TestReserve_RebootedNodeLogsIn(t *testing.T) {
	const limit = 200
	for _, leaker := range []struct{ process, user string }{{"app", "nobody"}, {"app", "root"}, {"app", ""}, {"gulm_noded", "nobody"}, {"gulm_noded", ""}} {
		t.Run(leaker.process+"/"+leaker.user, func(t *testing.T) {
			x := newTenants(t, lock.UserLevel, state.Limits{Sessions: limit})
			x.must(state.Logout{Session: x.daemons["a"]})
			x.leakSessions(tenantNodes[1:], leaker.process, leaker.user)
			x.restart()
			x.daemons["a"] = x.must(x.loginOf("a", "gulm_noded", "")).Login.Number
			x.leakSessions(tenantNodes, leaker.process, leaker.user)
			x.wantNeighboursServed("root", "alice")
			if n := len(x.Members().Sessions()); n > limit+len(tenantNodes) {
				t.Errorf("there are %d sessions", n)
			}
		})
	}
}

// TestSessionLimit_ExemptsOneDaemonOfEachNode also at a limit that is too low for a reserve.
func TestSessionLimit_ExemptsOneDaemonOfEachNode(t *testing.T) {
	x := newTenants(t, lock.UserLevel, state.Limits{Sessions: 2})
	x.must(x.loginOf("a", "app", "root"))
	x.must(x.loginOf("b", "app", "root"))
	x.rejects(x.loginOf("c", "app", "root"), reason.MaxSessions)
	x.rejects(x.loginOf("c", "gulm_noded", "root"), reason.MaxSessions)
	x.rejects(x.loginOf("c", "gulm_noded", ""), reason.MaxSessions)
	x.rejects(x.loginOf("f", "app", ""), reason.MaxSessions)
	x.must(x.loginOf("f", "gulm_noded", ""))

	// A node that has crashed learns which incarnation is in its way, and replaces it.
	rebooted := x.loginOf("c", "gulm_noded", "")
	rebooted.BootID = "boot2"
	x.rejects(rebooted, reason.StaleIncarnation)
	x.expire("c")
	x.rejects(rebooted, reason.NotFenced)
	rebooted.Replaces = x.id("c").Incarnation
	x.must(rebooted)
}
