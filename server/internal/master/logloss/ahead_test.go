package logloss

import (
	"errors"
	"strings"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// lostIndex is beyond the log.
const lostIndex = 1000

// seen returns the report of a boot of n1 that has seen the log of a term up to an index.
func (r *rig) seen(bootID string, term, index uint64) *gulmv1.MachineSeen {
	return &gulmv1.MachineSeen{
		BootId: bootID, Hardware: host.NamedHardware("n1"), Positions: []*gulmv1.LogPosition{{Log: LogOf(r.State()), Term: term, Index: index}},
	}
}

func (r *rig) checkLogin(seen *gulmv1.MachineSeen) error {
	return r.CheckLogin(r.Ctx, &gulmv1.LoginRequest{Node: "n1", Machine: seen})
}

// checkStream judges a message on the stream of a session of n1 whose own position is own.
func (r *rig) checkStream(session uint64, own Position, m *gulmv1.SessionRequest) error {
	x, _ := r.State().Members().Session(session)
	return r.CheckStream(r.Ctx, x, &gulmv1.Attach{Node: "n1", SeenTerm: own.Term, SeenIndex: own.Index}, m)
}

// loseAndElect opens a doubt as an election does, and returns the term whose end is lost.
func (r *rig) loseAndElect() (lostTerm uint64) {
	lostTerm = r.Number
	r.Apply(state.OpenDoubt{Term: lostTerm + 1})
	r.Elect()
	r.Begin()
	r.noteServers()
	return lostTerm
}

func (r *rig) isAhead() bool { return r.IsAhead(r.State(), "n1") }

// awaitExpiry expires refused nodes until n1 is expired.
func (r *rig) awaitExpiry() {
	r.Await("the expiry", func() bool {
		r.Must(r.expireRefused(r.Ctx))
		return r.StateOf("n1") == member.Expired
	})
}

func TestStream_ClearsOnlyWithAHeartbeatAndAKnownPosition(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		daemon := r.Holder("n1")
		r.Login("n1", rigtest.ProgramOf(daemon))
		second := r.Login("n1")
		term := r.loseAndElect()
		waits := func(session, beat uint64, seen *gulmv1.MachineSeen) bool {
			r.Must(r.checkStream(session, Position{term, 1}, &gulmv1.SessionRequest{Beat: beat, Machine: seen}))
			return r.WaitsFor(r.State(), "n1")
		}
		r.Want("one of two processes", waits(second, 1, r.seen("boot", term, 1)), true)
		r.Want("attached", waits(daemon, 0, r.seen("boot", term, 1)), true)
		r.Want("unknown", waits(daemon, 1, &gulmv1.MachineSeen{Unknown: true}), true)
		r.Want("known", waits(daemon, 1, r.seen("boot", term, 1)), false)

		err := r.checkStream(daemon, Position{term, lostIndex}, &gulmv1.SessionRequest{Machine: r.seen("boot", term, 1)})
		r.Want("the session's own position is lost", errors.Is(err, gulmerr.ErrNodeExpired), true)
		r.Want("waits again", r.WaitsFor(r.State(), "n1"), true)
	})
}

// The word of a program can neither get the machine fenced nor clear it.
func TestStream_ProgramSpeaksOnlyForItself(t *testing.T) {
	for _, index := range []uint64{1, lostIndex} {
		onRig(t, 1, func(r *rig) {
			daemon := r.Holder("n1")
			program := r.Login("n1", rigtest.ProgramOf(daemon))
			term := r.loseAndElect()
			err := r.checkStream(program, Position{term, index}, &gulmv1.SessionRequest{Machine: r.seen("boot", term, lostIndex)})
			r.Want("served", err == nil, index == 1)
			r.Must(r.checkStream(daemon, Position{term, 1}, &gulmv1.SessionRequest{Beat: 1}))
			r.Want("waits for the machine's position", r.WaitsFor(r.State(), "n1"), true)
			r.Must(r.checkStream(daemon, Position{term, 1}, &gulmv1.SessionRequest{Beat: 1, Machine: r.seen("boot", term, 1)}))
			r.Want("waits afterwards", r.WaitsFor(r.State(), "n1"), false)
			r.Want("ahead", r.isAhead(), false)
		})
	}
}

func TestAhead_OnlyAnotherBootOfTheSameMachineEndsIt(t *testing.T) {
	for name, change := range map[string]func(*rig, *gulmv1.MachineSeen){
		"rebooted":       func(*rig, *gulmv1.MachineSeen) {},
		"same boot":      func(_ *rig, m *gulmv1.MachineSeen) { m.BootId = "lost boot" },
		"other hardware": func(_ *rig, m *gulmv1.MachineSeen) { m.Hardware = host.NamedHardware("other") },
		"unknown":        func(_ *rig, m *gulmv1.MachineSeen) { m.Unknown = true },
		"not trusted":    func(r *rig, _ *gulmv1.MachineSeen) { r.Settings.TrustReboot = false },
		"still calls": func(r *rig, _ *gulmv1.MachineSeen) {
			r.Want("rejected", r.checkLogin(r.seen("lost boot", 0, 0)) != nil, true)
		},
	} {
		onRig(t, 1, func(r *rig) {
			r.Holder("n1")
			term := r.loseAndElect()
			r.Want("rejected", errors.Is(r.checkLogin(r.seen("lost boot", term, lostIndex)), gulmerr.ErrNotFenced), true)
			time.Sleep(rigtest.Expiry + time.Second)
			next := r.seen("next boot", 0, 0)
			change(r, next)
			r.Want(name+": admitted", r.checkLogin(next) == nil, name == "rebooted")
			r.Want(name+": ahead", r.isAhead(), name != "rebooted")
			r.Want(name+": the doubt still waits for the earlier session", r.WaitsFor(r.State(), "n1"), true)
		})
	}
}

func TestAhead_NextMasterExpiresItWithoutAReport(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		term := r.loseAndElect()
		r.Want("rejected", r.checkLogin(r.seen("boot", term, lostIndex)) != nil, true)
		r.Elect()
		r.WantWait("the expiry", rigtest.Expiry, r.awaitExpiry)
	})
}

// A machine reports after the doubt has ended. Unless it was acknowledged, grants stop again, and wait only for it.
func TestAhead_LateReport(t *testing.T) {
	for _, acknowledged := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			term := r.loseAndElect()
			if acknowledged {
				r.Acknowledge("n1")
			}
			r.Apply(state.CloseDoubt{Term: r.Number})
			r.Want("admitted", r.checkLogin(r.seen("boot", term, lostIndex)) == nil, acknowledged)
			r.Want("grants stop", r.State().Doubt().Open(), !acknowledged)
			if acknowledged {
				return
			}
			r.Want("unaccounted", r.unaccounted(r.State()), []string{"n1"})
			ended := r.Ended()
			r.Loop(r.ResolveDoubt)
			r.Await("the expiry", func() bool { return r.StateOf("n1") == member.Expired })
			r.Acknowledge("n1")
			select {
			case <-ended:
			case <-time.After(time.Minute):
				t.Fatal("the doubt does not end")
			}
			r.Want("value blocks are invalid", r.valuesLost(), true)
		})
	}
}

// A machine may have seen an earlier cluster of the same name, or be ahead of a log that all disks have lost.
func TestAhead_WithoutADoubt(t *testing.T) {
	for name, x := range map[string]struct {
		change func(*rig, *gulmv1.LogPosition)
		ahead  bool
	}{
		"this log":        {func(*rig, *gulmv1.LogPosition) {}, false},
		"this term":       {func(r *rig, p *gulmv1.LogPosition) { p.Term = r.Number }, false},
		"beyond its end":  {func(_ *rig, p *gulmv1.LogPosition) { p.Index++ }, true},
		"beyond the term": {func(r *rig, p *gulmv1.LogPosition) { p.Term, p.Index = r.Number, lostIndex }, true},
		"a later term":    {func(r *rig, p *gulmv1.LogPosition) { p.Term = r.Number + 1 }, true},
		"no term":         {func(_ *rig, p *gulmv1.LogPosition) { p.Term, p.Index = 0, lostIndex }, false},
		"another log":     {func(_ *rig, p *gulmv1.LogPosition) { p.Log, p.Index = 7, lostIndex }, false},
		"an unnamed log":  {func(_ *rig, p *gulmv1.LogPosition) { p.Log, p.Index = 0, lostIndex }, false},
	} {
		onRig(t, 1, func(r *rig) {
			seen := r.seen("boot", r.Number-1, r.Before)
			x.change(r, seen.GetPositions()[0])
			r.Want(name, r.checkLogin(seen) != nil, x.ahead)
			r.Want(name+": grants stop", r.State().Doubt().Open(), x.ahead)
		})
	}
}

// After gulm_tool recover the positions are those of the former cluster's log.
func TestAhead_AnotherLogCountsInADoubt(t *testing.T) {
	for _, index := range []uint64{1, lostIndex} {
		onRig(t, 1, func(r *rig) {
			seen := r.seen("boot", r.loseAndElect(), index)
			seen.Positions[0].Log = 7
			r.Want("admitted", r.checkLogin(seen) == nil, index == 1)
		})
	}
}

// An older daemon that restarts sends no position with its login, and cannot attach if its node is not configured.
func TestAhead_UnconfiguredMachineWithAnUnknownPosition(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		admitted := func(node string, takesOver bool) bool {
			return r.CheckLogin(r.Ctx, &gulmv1.LoginRequest{Node: node, BootId: "boot", TakesOver: takesOver}) == nil
		}
		r.Want("without a doubt", admitted("added", true), true)
		r.loseAndElect()
		r.Want("configured", admitted("n1", true), true)
		r.Want("first login", admitted("added", false), true)
		r.Want("after an earlier login", admitted("added", true), false)
		r.Want("unaccounted", r.WaitsFor(r.State(), "added"), true)
	})
}

func TestDoubt_ServerSpeaksOnlyForAMachineWithinTheLog(t *testing.T) {
	for _, index := range []uint64{1, lostIndex} {
		onRig(t, 3, func(r *rig) {
			for _, m := range r.Machines {
				m.SeenTerm.Store(r.Number)
				m.SeenIndex.Store(index)
			}
			time.Sleep(time.Second)
			r.openDoubt("n1", "n2", "n3", "n4")
			r.Want("unaccounted servers", len(r.unaccounted(r.State())), map[uint64]int{1: 0, lostIndex: 3}[index])
		})
	}
}

func TestStream_OnlyADaemonSpeaksForASilentServer(t *testing.T) {
	for _, programs := range []*gulmv1.Programs{nil, {}} {
		onRig(t, 1, func(r *rig) {
			r.Enter("n1")
			session := r.Holder("n1")
			term := r.loseAndElect()
			r.Must(r.checkStream(session, Position{term, 1}, &gulmv1.SessionRequest{Beat: 1, Programs: programs, Machine: r.seen("boot", term, 1)}))
			r.Want("waits", r.WaitsFor(r.State(), "n1"), programs == nil)
		})
	}
}

// A client without `machine` only says that it has such results.
func TestStream_ResultsWithoutAnIndexMayBeLost(t *testing.T) {
	for _, more := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			x, _ := r.State().Members().Session(r.Holder("n1"))
			a := &gulmv1.Attach{Node: "n1", SeenTerm: r.loseAndElect(), SeenIndex: 1, SeenMore: more}
			r.Want("rejected", r.CheckStream(r.Ctx, x, a, &gulmv1.SessionRequest{Beat: 1}) != nil, more)
			r.Want("waits", r.WaitsFor(r.State(), "n1"), more)
		})
	}
}

func TestStream_PositionWithoutATermIsJudgedByItsIndex(t *testing.T) {
	for _, index := range []uint64{1, lostIndex} {
		onRig(t, 1, func(r *rig) {
			session := r.Holder("n1")
			r.loseAndElect()
			r.Want("served", r.checkStream(session, Position{Index: index}, &gulmv1.SessionRequest{}) == nil, index == 1)
		})
	}
}

func TestStream_EndedSessionOfAFencedNode(t *testing.T) {
	for _, fenced := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			term := r.loseAndElect()
			if fenced {
				r.Acknowledge("n1")
			}
			r.Want("admitted", r.checkStream(0, Position{term, lostIndex}, &gulmv1.SessionRequest{}) == nil, fenced)
			r.Want("ahead", r.isAhead(), !fenced)
		})
	}
}

// An earlier master has recorded it, and this one has not refused it yet.
func TestAhead_IsNeverAccounted(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		session := r.Holder("n1")
		r.loseAndElect()
		r.Clear(session, true)
		r.Want("waits at first", r.WaitsFor(r.State(), "n1"), false)
		r.Apply(state.FoundAhead{Term: r.Number, Machine: state.Machine{Node: "n1"}})
		r.Want("waits", r.WaitsFor(r.State(), "n1"), true)
	})
}

// A reboot may prove nothing, and a lock server that stays off may be needed to accept the acknowledgement.
func TestAhead_AdviceOffersTheAcknowledgementAfterAReboot(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.loseAndElect()
		r.Apply(state.FoundAhead{Term: r.Number, Machine: state.Machine{Node: "n1"}})
		if text := r.Awaited(r.State()).String(); !strings.Contains(text, "reboot it or power it off; if the wait remains after that and no other copy of the machine runs, run gulm_tool ack n1") {
			t.Error(text)
		}
	})
}

func TestAhead_RebootCountsAfterTheToldExpiry(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Must(r.MarkAhead(state.Machine{Node: "n1", BootID: "boot", Hardware: host.NamedHardware("n1")}, 2*rigtest.Expiry))
		for _, admitted := range []bool{false, true} {
			time.Sleep(rigtest.Expiry + time.Second)
			r.Want("admitted", r.checkLogin(r.seen("next boot", 0, 0)) == nil, admitted)
		}
	})
}

func TestAhead_OlderContainerProvesNoReboot(t *testing.T) {
	for _, container := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			hardware := host.NamedHardware("n1")
			r.Must(r.MarkAhead(state.Machine{Node: "n1", BootID: "boot", Hardware: hardware}, 0))
			time.Sleep(rigtest.Expiry + time.Second)
			err := r.CheckLogin(r.Ctx, &gulmv1.LoginRequest{Node: "n1", BootId: "next boot", Hardware: hardware, Container: container})
			r.Want("admitted", err == nil, !container)
		})
	}
}

func TestAhead_DeposedMasterGivesNoFinalAnswer(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		lost := r.seen("boot", r.loseAndElect(), lostIndex)
		r.Want("final", errors.Is(r.checkLogin(lost), gulmerr.ErrNotFenced), true)
		r.Depose()
		err := r.checkLogin(lost)
		r.Want("rejected, but not finally", err != nil && !errors.Is(err, gulmerr.ErrNotFenced), true)
	})
}

// The log has other entries at the lost indexes by now. Releases up to 0.3.0 do not name the log.
func TestAhead_GapOfAnEarlierDoubt(t *testing.T) {
	for _, beyond := range []uint64{0, 1} {
		onRig(t, 1, func(r *rig) {
			end := r.State().Index()
			seen := r.seen("boot", r.loseAndElect(), end+beyond)
			seen.Positions[0].Log = 0
			r.Apply(state.CloseDoubt{Term: r.Number})
			r.Want("admitted", r.checkLogin(seen) == nil, beyond == 0)
		})
	}
}

// Before the newest doubt, only the recorded gaps show where a term has ended.
func TestContains_TermsBeforeTheNewestDoubt(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		old := Position{r.Number - 1, lostIndex}
		r.Want("without a doubt", r.Contains(r.State(), old), false)
		r.loseAndElect()
		r.Want("after one", r.Contains(r.State(), old), true)
	})
}

// Nothing has fenced the job of an ended session, so it may still run under a lost lock.
func TestStream_LeasesOnlyWaitsForTheJobOfAnEndedSession(t *testing.T) {
	for _, jobs := range [][]uint64{nil, {lostIndex}} {
		onRig(t, 1, func(r *rig) {
			r.Config.Lock.ClusterLease = time.Minute
			first := state.Configuration{Version: 1, Files: []byte("files"), Servers: r.Config.Lock.Servers}
			r.Apply(state.Configure{Term: r.Number, Configuration: first, ClusterLease: 60000})
			daemon := r.Login("n1")
			term := r.loseAndElect()
			m := &gulmv1.SessionRequest{Beat: 1, Programs: &gulmv1.Programs{Sessions: jobs}, Machine: r.seen("boot", term, 1)}
			r.Must(r.checkStream(daemon, Position{term, 1}, m))
			r.Want("waits", r.WaitsFor(r.State(), "n1"), jobs != nil)
		})
	}
}

// Quorum needs the machine, so an operator has reset it, and there is a new master. A second expiry would need a second reset.
func TestAhead_RebootedMachineIsNotExpiredAgain(t *testing.T) {
	for name, x := range map[string]struct{ server, daemon, firstBootCalls, expired bool }{
		"no other boot":    {expired: true},
		"its lock server":  {server: true},
		"its node daemon":  {daemon: true},
		"both":             {server: true, daemon: true},
		"a copy of the VM": {server: true, firstBootCalls: true, expired: true},
	} {
		onRig(t, 1, func(r *rig) {
			r.Enter("lk1")
			r.loseAndElect()
			ahead := state.Machine{Node: "lk1", BootID: "lost boot", Hardware: host.NamedHardware("lk1")}
			r.Apply(state.FoundAhead{Term: r.Number, Machine: ahead})
			r.Elect()
			if x.server {
				r.Enter("lk1")
			}
			r.Machines["lk1"].Daemon.Store(x.daemon)
			r.noteServers()
			call := func(bootID string) {
				_ = r.CheckLogin(r.Ctx, &gulmv1.LoginRequest{Node: "lk1", Machine: &gulmv1.MachineSeen{BootId: bootID, Hardware: ahead.Hardware}})
			}
			for range 8 {
				r.Must(r.expireRefused(r.Ctx))
				r.Must(r.expireForgotten(r.Ctx))
				if x.daemon {
					call("boot")
				}
				if x.firstBootCalls {
					call("lost boot")
				}
				time.Sleep(rigtest.Expiry / 4)
			}
			r.Want(name+": expired", r.StateOf("lk1") == member.Expired, x.expired)
			r.Want(name+": ahead", r.IsAhead(r.State(), "lk1"), x.expired)
		})
	}
}

// The first configuration is among the lost entries, so the state does not know the cluster's lease yet.
func TestAhead_DoesNotOutlastTheLeaseOfANewLeasesOnlyCluster(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Config.Lock.ClusterLease = time.Minute
		term := r.loseAndElect()
		r.Want("rejected", r.checkLogin(r.seen("boot", term, lostIndex)) != nil, true)
		for began := time.Now(); time.Since(began) < 2*time.Minute && r.current().Open(); time.Sleep(time.Second) {
			r.Must(r.look(r.Ctx, r.current()))
			r.Want("ends early", !r.current().Open() && time.Since(began) < time.Minute, false)
		}
		r.Want("open", r.current().Open(), false)
	})
}

func TestAhead_IsRecordedAlthoughTheCallHasEnded(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		lost := r.seen("boot", r.loseAndElect(), lostIndex)
		r.Want("admitted", r.CheckLogin(r.Within(0), &gulmv1.LoginRequest{Node: "n1", BootId: "boot", Machine: lost}) == nil, false)
		r.Want("ahead", r.IsAhead(r.State(), "n1"), true)
	})
}
