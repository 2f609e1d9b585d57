package logloss

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/master/internal/rigtest"
	"lock_gulmd/server/master/internal/tenure"
	"lock_gulmd/server/member"
	"lock_gulmd/server/replica"
	"lock_gulmd/server/state"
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
		r.Want("asks for servers", strings.Contains(r.Describe(r.State()), "start the others"), true)
		r.Replica.SetServers([]replica.Peer{self})
		r.noteServers()
		r.Want("asks for servers with a majority", strings.Contains(r.Describe(r.State()), "start the others"), false)
		r.WantWait("the rest of the doubt", rigtest.Expiry, func() { r.Await("its end", ends) })
	})
}

func TestDoubt_OutlastsTheLogoutThatClearsAHolder(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		ends := func() bool { return r.nothingLost(r.State().Doubt()) != "" }
		number := r.Holder("n1")
		r.openDoubt("n2", "n3", "n4")
		time.Sleep(2 * rigtest.Expiry)
		room := make(chan struct{})
		commit := func(ctx context.Context, c state.Command) (state.Result, error) {
			select {
			case <-room:
				return r.Do(ctx, c)
			case <-ctx.Done():
				return state.Result{}, ctx.Err()
			}
		}
		abandoned, cancel := context.WithCancel(r.Ctx)
		cancel()
		done := make(chan bool, 1)
		go func() { done <- rigtest.Succeeds(r.Logout(abandoned, state.Logout{Session: number}, commit)) }()
		synctest.Wait()
		early := ends()
		close(room)
		r.Want("the logout is committed", <-done, true)
		r.Want("the doubt ends before it", early, false)
		r.Want("the doubt ends after it", ends(), true)
	})
}

func TestDoubt_RefusedLogoutClearsNoHolder(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		number := r.Holder("n1")
		enter := state.Request{Seq: 2, Op: state.OpEnterView, Lockspace: 1}
		r.Apply(&state.Batch{Groups: []state.Group{{Session: number, Requests: []state.Request{enter}}}})
		r.openDoubt()
		result, err := r.Logout(r.Ctx, state.Logout{Session: number}, r.Do)
		r.Must(err)
		r.Want("a member's logout is refused", errors.Is(tenure.Refused(result.Reason, "logout"), gulmerr.ErrInUse), true)
		r.Want("its node is unaccounted for", r.WaitsFor(r.State(), "n1"), true)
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
			refuse := func() error { return r.RefuseHolder(r.Ctx, "n1", "test", told) }
			r.Want("told to wait", errors.Is(refuse(), gulmerr.ErrUnavailable), true)
			r.Want("acknowledged", r.GetsAcks(number), false)
			r.Want("a new session is acknowledged", r.GetsAcks(r.Login("n1")), false)
			r.WantWait("the expiry", max(told, rigtest.Expiry), func() {
				r.Await("the expiry", func() bool {
					r.Must(r.expireForgotten(r.Ctx))
					return r.StateOf("n1") == member.Expired || errors.Is(refuse(), gulmerr.ErrNodeExpired)
				})
			})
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
		"patience":   func(r *rig) { r.Config.Lock.FenceStartDelay = time.Minute },
	} {
		for _, loggedIn := range []bool{false, true} {
			onRig(t, 1, func(r *rig) {
				r.Holder("n2")
				r.Holder("n3")
				if loggedIn {
					r.Holder("n1")
				}
				r.openDoubt()
				time.Sleep(rigtest.Expiry + time.Second)
				change(r)
				r.Must(r.expireForgotten(r.Ctx))
				_, refused := r.refusalOf("n1")
				r.Want(name+": refused", refused, loggedIn && name == "due")
				r.Want(name+": expired", r.StateOf("n1") == member.Expired, !loggedIn && (name == "due" || name == "patience"))
			})
		}
	}
}

func TestDoubt_DaemonVouchesOnlyForKnownPositions(t *testing.T) {
	for _, left := range []string{"known", "lost", "missing"} {
		for _, seen := range []string{"known", "lost", "missing"} {
			onRig(t, 1, func(r *rig) {
				daemon := &member.Session{Node: "n1", Number: r.Holder("n1")}
				positions := map[string]*Position{"known": {r.Number, 1}, "lost": {r.Number, 1000}}
				r.openDoubt()
				r.Vouch(r.State(), daemon, positions[left], []ProgramSeen{{Session: 99, Seen: positions[seen]}})
				r.SetPrograms(daemon.Number, []uint64{99})
				r.Judged(daemon.Number)
				r.Want("kernel "+left+", program "+seen, r.isAccounted(r.State(), "n1"), left == "known" && seen == "known")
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
			r.Judged(number)
		}
		r.refuse("n3", "test", 0)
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

func TestDoubt_LogoutIsRepeatedOnlyForAnUnlistedOldProgram(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		daemon := r.Login("n1")
		listed, gone := r.Login("n1", rigtest.ProgramOf(daemon)), r.Login("n1", rigtest.ProgramOf(daemon))
		r.Login("n2", rigtest.ProgramOf(r.Login("n2")))
		r.Elect()
		r.SetPrograms(daemon, []uint64{listed})
		r.Login("n1", rigtest.ProgramOf(daemon))
		var logouts []state.Logout
		rigtest.OnCommit(r.Rig, func(c state.Logout) { logouts = append(logouts, c) })
		r.Must(r.repeatLogouts(r.Ctx))
		r.Want("logouts", logouts, []state.Logout{{Session: gone, Ended: true}})
	})
}

func TestLoss_WithoutADoubtInvalidatesValuesBeforeAnyAttach(t *testing.T) {
	for _, lost := range []uint64{0, 1} {
		onRig(t, 1, func(r *rig) {
			_, known := r.SeenUpTo(r.State(), r.Number-1, r.Before+lost)
			r.Want("known", known, lost == 0)
			r.Want("may attach at once", r.AwaitInvalidation(r.Within(time.Second), nil) == nil, lost == 0)
			r.Loop(r.InvalidateAfterLosses)
			r.Must(r.AwaitInvalidation(r.Within(time.Second), nil))
			r.Want("value blocks are invalid", r.valuesLost(), lost > 0)
		})
	}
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
		r.Judged(number)
		r.Want("if that is no node daemon", r.isAccounted(r.State(), machine), false)
		r.SetPrograms(number, nil)
		r.Want("if it is", r.isAccounted(r.State(), machine), true)
	})
}

func TestDoubt_ExpiryVoidsAWatchdogThatIsFedWhileIdle(t *testing.T) {
	for _, use := range []member.WatchdogUse{member.WatchdogAlways, member.WatchdogFeedIdle} {
		onRig(t, 1, func(r *rig) {
			req := r.Request("n1", "boot")
			r.Apply(state.Login{LoginRequest: req})
			req.Expiry, req.Watchdog, req.WatchdogUse = time.Minute.Milliseconds(), 1000, use
			r.Apply(state.Login{LoginRequest: req})
			r.openDoubt()
			r.Want("expired", rigtest.Succeeds(r.expireUnheard(r.Ctx, "n1", "test")), true)
			r.Apply(state.CloseDoubt{Term: r.Number})
			r.Want("the watchdog counts", r.State().Guard(rigtest.N1).Timeout > 0, use == member.WatchdogAlways)
		})
	}
}
