package logloss

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// openDoubt opens a doubt, and lets an operator account for the given nodes.
func (r *rig) openDoubt(off ...string) {
	r.Apply(state.OpenDoubt{Term: r.Number + 1})
	r.Begin()
	r.noteServers()
	for _, node := range off {
		r.Acknowledge(node)
	}
}

func (r *rig) valuesLost() bool { return r.State().Locks().Counters().ValuesLost > 0 }

func TestDoubt_WaitsForAllNodesAndARecoveredMajority(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		ends := func() bool { return r.nothingLost(r.State().Doubt()) != "" }
		r.openDoubt("n2", "n3", "n4")
		time.Sleep(2 * rigtest.Expiry)
		r.Want("without n1", ends(), false)
		r.Acknowledge("n1")
		r.Want("with all nodes", ends(), true)

		r.MakeIncomplete()
		r.majority = time.Time{}
		self := replica.Peer{Name: "lk1", RaftAddr: r.Config.Servers()[0].RaftAddr}
		r.Replica.SetServers([]replica.Peer{self, {Name: "lk2", RaftAddr: "127.0.9.2:1"}, {Name: "lk3", RaftAddr: "127.0.9.3:1"}})
		r.noteServers()
		time.Sleep(2 * rigtest.Expiry)
		r.Want("with one server of three", ends(), false)
		r.Want("asks for servers", strings.Contains(r.Awaited(r.State()).String(), "start the others"), true)
		r.Replica.SetServers([]replica.Peer{self})
		r.noteServers()
		r.Want("asks for servers with a majority", strings.Contains(r.Awaited(r.State()).String(), "start the others"), false)
		r.WantWait("the rest of the doubt", rigtest.Expiry, func() { r.Await("its end", ends) })
	})
}

func TestDoubt_EndsEarlyOnlyIfAbsentLogsHaveNothingMore(t *testing.T) {
	for _, more := range []bool{false, true} {
		onRig(t, 3, func(r *rig) {
			absent := r.Server
			time.Sleep(time.Second)
			r.Stop(r.Standbys...)
			if more {
				r.Want("proposed", rigtest.Succeeds(r.Propose(state.ServerLeft{Server: absent})), true)
				synctest.Wait()
			}
			r.Stop(absent)
			for _, name := range r.Standbys {
				r.Start(name)
			}
			r.Elect()
			d := state.Doubt{Opened: r.Number, Index: 1000, Absent: []string{absent}}
			r.Want("before the log is shown", r.allLogsShown(&d), false)
			r.Start(absent)
			r.Await("the absent server", func() bool { _, shown := r.Replica.ShownLog(absent); return shown })
			r.Want("afterwards", r.allLogsShown(&d), !more)
			r.Want("it has entries since the doubt", r.allLogsShown(&state.Doubt{Opened: r.Number, Index: 1, Absent: d.Absent}), false)
			r.Must(r.MarkAhead(state.Machine{Node: "n1"}, 0))
			r.Want("why it ends while a machine is ahead", r.nothingLost(&d), "")
			d.Opened--
			r.Want("an inherited doubt", r.allLogsShown(&d), false)
		})
	}
}

func TestDoubt_RefusedNodeLosesItsLocksBeforeItsExpiry(t *testing.T) {
	for _, told := range []time.Duration{0, 2 * rigtest.Expiry} {
		onRig(t, 1, func(r *rig) {
			number := r.Holder("n1")
			r.openDoubt("n2", "n3", "n4")
			r.Want("acknowledged at first", r.GetsAcks(number), true)
			r.Must(r.MarkAhead(state.Machine{Node: "n1"}, told))
			r.Want("acknowledged", r.GetsAcks(number), false)
			r.Want("a new session is acknowledged", r.GetsAcks(r.Login("n1")), false)
			r.WantWait("the expiry", max(told, rigtest.Expiry), r.awaitExpiry)
		})
	}
}

func TestDoubt_ForgottenNodeGetsItsTime(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"due":        func(*rig) {},
		"early":      func(r *rig) { r.Begin() },
		"paused":     func(r *rig) { r.PauseFencing() },
		"incomplete": func(r *rig) { r.MakeIncomplete(); r.majority = time.Time{} },
		"booting":    func(r *rig) { r.Apply(state.BeginTerm{Term: r.Number, Server: "lk1", Await: 60000}) },
		"breaker":    func(r *rig) { r.Config.Lock.BreakerNodes = 2; r.Expire("n2"); r.Expire("n3") },
		"delay over": func(r *rig) { r.Config.Lock.FenceStartDelay = time.Minute }, // under an earlier master
		"new master": func(r *rig) { r.Begin(); time.Sleep(rigtest.Expiry + time.Second) },
	} {
		for _, loggedIn := range []bool{false, true} {
			onRig(t, 1, func(r *rig) {
				r.Holder("n2")
				r.Holder("n3")
				if loggedIn {
					r.Holder("n1")
				}
				r.openDoubt()
				time.Sleep(2*rigtest.Expiry + time.Second)
				change(r)
				r.Must(r.expireForgotten(r.Ctx))
				_, refused := r.refusalOf("n1")
				due := name == "due" || name == "delay over"
				r.Want(name+": refused", refused, loggedIn && due)
				r.Want(name+": expired", r.StateOf("n1") == member.Expired, !loggedIn && (due || name == "new master"))
			})
		}
	}
}

func TestDoubt_WhichNodesAreAccounted(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		judged := []uint64{r.Holder("n1"), r.Holder("n2"), r.Holder("n3")}
		r.Holder("unconfigured")
		r.Holder("lk1")
		r.Expire("n2")
		r.openDoubt()
		for _, number := range judged {
			r.Clear(number, false)
		}
		r.refuse(r.State(), "n3", notReturned, 0)
		r.Want("unaccounted", r.unaccounted(r.State()), []string{"lk1", "n2", "n3", "n4", "unconfigured"})
	})
}

func TestDoubt_ServerIsAccountedIfItAnswersAndHasNoDaemon(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.Enter(r.Standbys[0])
		r.Machines[r.Standbys[0]].Daemon.Store(true)
		r.Stop(r.Standbys[1])
		time.Sleep(2 * tenure.ContactLimit)
		r.openDoubt("n1", "n2", "n3", "n4")
		r.Want("unaccounted", r.unaccounted(r.State()), r.Standbys)
	})
}

func TestRecovery_SparesOnlyAServerWithoutLocks(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"unused":        func(*rig) {},
		"not recovered": func(r *rig) { r.State().Doubt().Former = false },
		"incomplete":    (*rig).MakeIncomplete,
		"silent":        func(r *rig) { r.answering["lk1"] = false },
		"node daemon":   func(r *rig) { r.daemons["lk1"] = true },
		"locks":         func(r *rig) { r.Holder("lk1") },
	} {
		onRig(t, 1, func(r *rig) {
			r.Enter("lk1")
			r.noteServers()
			r.State().Doubt().Former = true
			change(r)
			r.Expire("lk1")
			r.Must(r.spareServers(r.Ctx))
			r.Want(name, r.StateOf("lk1") != member.Expired, name == "unused")
		})
	}
}

func TestCombined_SilentServerDoesNotProlongADoubt(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		machine, number := r.Combined()
		r.Stop(machine)
		time.Sleep(2 * tenure.ContactLimit)
		r.openDoubt()
		r.Want("before its node has shown its locks", r.isAccounted(r.State(), machine), false)
		r.Clear(number, false)
		r.Want("if that is no node daemon", r.isAccounted(r.State(), machine), false)
		r.Clear(number, true)
		r.Want("if it is", r.isAccounted(r.State(), machine), true)
	})
}

func TestDoubt_ExpiryVoidsAWatchdogThatIsFedWhileIdle(t *testing.T) {
	for _, use := range []member.WatchdogUse{member.WatchdogAlways, member.WatchdogFeedIdle} {
		onRig(t, 1, func(r *rig) {
			req := r.Request("n1", "boot")
			r.Apply(state.Login{LoginRequest: req})
			req.Expiry, req.Watchdog, req.WatchdogUse = time.Minute.Milliseconds(), names.Watchdog{ResetMs: 1000}, use
			r.Apply(state.Login{LoginRequest: req})
			r.openDoubt()
			r.Want("expired", rigtest.Succeeds(r.expireUnheard(r.Ctx, verdictOn(r.State(), "n1", positionUnknown))), true)
			r.Apply(state.CloseDoubt{Term: r.Number})
			r.Want("the watchdog counts", r.State().Guard(rigtest.N1).Timeout > 0, use == member.WatchdogAlways)
		})
	}
}

func TestDoubt_UnknownNodeIsExpiredUnlessSpared(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"due":        func(*rig) {},
		"incomplete": func(r *rig) { r.MakeIncomplete(); r.majority = time.Time{} },
		"spared":     func(r *rig) { r.spareUnknown() },
	} {
		onRig(t, 1, func(r *rig) {
			unknown, ahead := r.Holder("n1"), r.Holder("n2")
			r.openDoubt()
			r.refuseUnknown(r.State(), "n1")
			r.Must(r.MarkAhead(state.Machine{Node: "n2"}, 0))
			time.Sleep(rigtest.Expiry + time.Second)
			change(r)
			r.Want(name+": acknowledged", []bool{r.GetsAcks(unknown), r.GetsAcks(ahead)}, []bool{name == "spared", false})
			r.Must(r.expireRefused(r.Ctx))
			r.Want(name+": expired", r.StateOf("n1") == member.Expired, name == "due")
		})
	}
}
