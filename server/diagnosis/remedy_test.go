package diagnosis_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/diagnosis"
)

// screen returns all text of the problems.
func screen(answers []diagnosis.Answer) (text string) {
	for _, p := range diagnosis.New(answers).Problems(time.Now()) {
		text += fmt.Sprintln(p.Title, p.Effect, p.Steps)
	}
	return text
}

func TestRemedies_agree(t *testing.T) {
	type change func(all []diagnosis.Answer, master *gulmv1.StatusReply)
	down := func(i int) change {
		return func(all []diagnosis.Answer, _ *gulmv1.StatusReply) { stop(&all[i], syscall.ECONNREFUSED) }
	}
	noVote := func(i int) change {
		return func(_ []diagnosis.Answer, s *gulmv1.StatusReply) { s.Servers[i].NoVote = true }
	}
	node := func(n *gulmv1.Node) change {
		return func(_ []diagnosis.Answer, s *gulmv1.StatusReply) { s.Nodes = append(s.Nodes, n) }
	}
	absent := func(name string) change {
		return node(&gulmv1.Node{Name: name, Address: "192.0.2.9", Departure: gulmv1.Departure_DEPARTURE_FAILED})
	}
	unfenceable := func(sessions ...*gulmv1.Session) change {
		return node(&gulmv1.Node{Name: "lk3", Server: true, State: gulmv1.NodeState_NODE_STATE_EXPIRED, Fence: &gulmv1.Fence{Rounds: 5}, Sessions: sessions})
	}
	fencing := func(sessions ...*gulmv1.Session) change {
		return node(&gulmv1.Node{Name: "lk3", Server: true, State: gulmv1.NodeState_NODE_STATE_EXPIRED, Fence: &gulmv1.Fence{Rounds: 1}, Sessions: sessions})
	}
	slowFence := func(_ []diagnosis.Answer, s *gulmv1.StatusReply) {
		s.Waits = append(s.Waits, &gulmv1.Wait{Kind: string(diagnosis.KindFence), Node: "lk3", AgeMs: 10 * minute})
	}
	refuses := func(name string) change {
		return func(_ []diagnosis.Answer, s *gulmv1.StatusReply) {
			s.RefusalReasons = map[string]string{name: "stop the wrong one"}
		}
	}
	empty := func(all []diagnosis.Answer, _ *gulmv1.StatusReply) {
		all[2].Status.Waits = []*gulmv1.Wait{{Kind: string(diagnosis.KindEmptyDirectory), Server: "lk3"}}
	}
	doubt := func(_ []diagnosis.Answer, s *gulmv1.StatusReply) {
		s.InDoubt, s.Waits = true, append(s.Waits, diagnosis.KindDoubt.Wait("committed entries may be lost", 0))
	}
	alone := func(_ []diagnosis.Answer, s *gulmv1.StatusReply) {
		s.Quorum, s.Servers[1].NoVote, s.Servers[2].NoVote = 1, true, true
	}
	leases := func(_ []diagnosis.Answer, s *gulmv1.StatusReply) { s.ClusterLeaseMs = 30_000 }
	server, daemon := &gulmv1.Session{Server: true}, &gulmv1.Session{}
	silent := node(&gulmv1.Node{Name: "lk3", State: gulmv1.NodeState_NODE_STATE_LOGGED_IN, Sessions: []*gulmv1.Session{daemon}})
	needed := node(&gulmv1.Node{Name: "lk3", Server: true, State: gulmv1.NodeState_NODE_STATE_EXPIRED, NeededForQuorum: true})
	adding := func(_ []diagnosis.Answer, s *gulmv1.StatusReply) {
		s.Waits = append(s.Waits, &gulmv1.Wait{Kind: string(diagnosis.KindServerChange), Text: "other words", Step: "add", StepServer: "lk3"})
	}
	ended := func(how gulmv1.FenceState) change {
		return node(&gulmv1.Node{Name: "lk3", Server: true, State: gulmv1.NodeState_NODE_STATE_FENCED, Fence: &gulmv1.Fence{State: how}})
	}
	notStarted := func(reasons ...string) change {
		f := &gulmv1.Fence{Rounds: 2}
		for _, reason := range reasons {
			f.Attempts = append(f.Attempts, &gulmv1.FenceAttempt{Device: "pdu", Outcome: "not started", Output: "it may not be started: " + reason + "\n"})
		}
		return node(&gulmv1.Node{Name: "lk3", Server: true, State: gulmv1.NodeState_NODE_STATE_EXPIRED, Fence: f})
	}
	thenRuns := func(_ []diagnosis.Answer, s *gulmv1.StatusReply) {
		f := s.GetNodes()[len(s.GetNodes())-1].GetFence()
		f.Attempts = append(f.Attempts, &gulmv1.FenceAttempt{Device: "pdu", Running: true})
	}
	// thenMethods adds attempts of other methods, by name and outcome, to the fence of notStarted.
	thenMethods := func(pairs ...string) change {
		return func(_ []diagnosis.Answer, s *gulmv1.StatusReply) {
			f := s.GetNodes()[len(s.GetNodes())-1].GetFence()
			for pair := range slices.Chunk(pairs, 2) {
				f.Attempts = append(f.Attempts, &gulmv1.FenceAttempt{Method: pair[0], Outcome: pair[1]})
			}
		}
	}
	sentOff := func(agent string) change {
		off := &gulmv1.FenceAttempt{Device: "vm", Agent: agent + " off", Outcome: "timed out", Late: true}
		return node(&gulmv1.Node{Name: "fs4", State: gulmv1.NodeState_NODE_STATE_EXPIRED, Fence: &gulmv1.Fence{Rounds: 2, Attempts: []*gulmv1.FenceAttempt{off}}})
	}
	firstRound := func(_ []diagnosis.Answer, s *gulmv1.StatusReply) { s.GetNodes()[len(s.GetNodes())-1].Fence.Rounds = 1 }
	const operator = string(fence.OutcomeOperator)
	restored := func(outcome string) change {
		return node(&gulmv1.Node{
			Name: "lk3", Server: true, Unaccounted: true, State: gulmv1.NodeState_NODE_STATE_EXPIRED,
			Fence: &gulmv1.Fence{Rounds: 2, Attempts: []*gulmv1.FenceAttempt{{Device: "pdu", Outcome: outcome}}},
		})
	}

	for name, c := range map[string]struct {
		changes     []change
		want, wrong string
	}{
		"must stay off":           {[]change{down(2), unfenceable(server, daemon)}, "^lk3 failed.*stays off.*lk3 is down", "start"},
		"must stay off, log loss": {[]change{down(2), unfenceable(server, daemon), doubt}, "stays off", "start"},
		"one of two stays off":    {[]change{down(1), down(2), unfenceable(server, daemon)}, "start lk2.*On lk2 systemctl", "start them"},
		"a start ends the fence":  {[]change{down(2), unfenceable(server)}, "start it", "stays off"},
		"being fenced":            {[]change{down(2), fencing(server, daemon)}, "lk3 is down.*One more failure loses quorum.*is being fenced: wait", "start"},
		"slow fence":              {[]change{down(2), fencing(server, daemon), slowFence}, "check its fence devices.*lk3 is down", "start"},
		"fenced unless started":   {[]change{down(2), fencing(server)}, "start it", "wait"},
		"fenced, but no quorum":   {[]change{down(1), down(2), fencing(server, daemon)}, "start them.*Quorum needs 2", "wait"},
		"fenced, but no majority": {[]change{doubt, alone, down(1), down(2), fencing(server, daemon)}, "start them", "fenced: wait"},
		"dead machine":            {[]change{down(2), absent("lk3")}, "start lock_gulmd.*Node lk3 failed", "gulm_noded|offline"},
		"two dead machines":       {[]change{down(2), absent("fs4")}, "start lock_gulmd.*start gulm_noded", "wait"},
		"fenced machine":          {[]change{down(2), ended(gulmv1.FenceState_FENCE_STATE_SUCCEEDED)}, "After its fence, lk3 may still be booting", "stays off"},
		"rebooted, leases only":   {[]change{leases, down(2), ended(gulmv1.FenceState_FENCE_STATE_SUCCEEDED)}, "start it", "its fence|booting"},
		"timed out, no fence":     {[]change{down(2), ended(gulmv1.FenceState_FENCE_STATE_LEASE_ENDED)}, "start it", "fence|booting"},
		"acknowledged, no fence":  {[]change{down(2), ended(gulmv1.FenceState_FENCE_STATE_ACKNOWLEDGED)}, "start it", "fence|booting"},
		"not expired yet":         {[]change{down(2), silent}, "start it.*no contact", "wait"},
		"running machine":         {[]change{absent("lk3")}, "start its node daemon", "the machine"},
		"needed, another is down": {[]change{down(1), needed}, "start another lock server, unless one is booting.*fence pause.*Reset lk3.*ack lk3", "wait until"},
		"needed, all others run":  {[]change{noVote(1), needed}, "wait until.*fence pause.*Reset lk3.*ack lk3", "start"},
		"another one lags":        {[]change{notStarted(names.NoQuorum)}, "lock server is needed: wait until.*fence pause", "device|off manually"},
		"another one has lagged":  {[]change{notStarted(names.NoQuorum, "no such agent")}, "off manually.*device pdu", "is needed"},
		"no attempt is recorded":  {[]change{notStarted()}, "a fence device.*off manually", "is needed"},
		"lag, first round":        {[]change{notStarted(names.NoQuorum), firstRound}, "is being fenced: wait", "is needed"},
		"lag, then manual":        {[]change{notStarted(names.NoQuorum), thenMethods("hand", operator), firstRound}, "lock server is needed", "off manually"},
		"lag, then refused":       {[]change{notStarted(names.NoQuorum), thenMethods("watchdog", "refused", "ipmi", "not believed")}, "lock server is needed", "off manually"},
		"lag, then suspended":     {[]change{notStarted(names.NoQuorum), thenMethods("vm", "may be suspended")}, "lock server is needed", "off manually"},
		"lag, now only manual":    {[]change{notStarted(names.NoQuorum), thenMethods("hand", operator, "hand", operator)}, "off manually", "is needed"},
		"lag, now a wrong outlet": {[]change{notStarted(names.NoQuorum), thenMethods("", "not believed")}, "off manually", "is needed"},
		"slow to stop":            {[]change{sentOff("fence_aws")}, "only slow to stop, wait", "saved state"},
		"suspended after an off":  {[]change{sentOff("fence_pve"), thenMethods("vm", "may be suspended")}, "discard its saved state", "slow to stop"},
		"dead BMC":                {[]change{sentOff("fence_ipmilan")}, "off manually", "slow to stop|saved state"},
		"many absent":             {[]change{absent("fs4"), absent("fs5")}, "journalctl.*fs5 failed[^.]*: start", "journalctl.*journalctl"},
		"old server is back":      {[]change{noVote(2), refuses("lk3"), adding}, "stop the wrong one", "wait"},
		"new server":              {[]change{noVote(2), adding}, "changing: wait", "start"},
		"lost disk":               {[]change{noVote(2), empty}, "mount the right disk", "wait"},
		"being admitted":          {[]change{noVote(2), empty, adding}, "changing: wait", "mount"},
		"left out of a recovery":  {[]change{noVote(2), down(2), adding}, "Start lk3 only with an empty data directory", "wait"},
		"quorum was just lost":    {[]change{down(1), down(2)}, "Quorum needs 2", "One more failure|empty"},
		"refusal is over":         {[]change{down(2), refuses("lk2")}, "start it", "refuse"},
		"restored, with majority": {[]change{leases, doubt, absent("fs4")}, "lost: wait", "start"},
		"step in a field":         {[]change{noVote(2), down(2), adding}, "gulm_tool join - <lk3.bundle", "wait"},
		"fenced in turn":          {[]change{doubt, restored("not started")}, "wait for the fences.*is being fenced", "gulm_tool ack|start|no locks"},
		"its turn has come":       {[]change{notStarted("no quorum"), thenRuns}, "is being fenced", "cannot be fenced|gulm_tool ack"},
		"retry of a bad device":   {[]change{notStarted("no quorum"), thenMethods("pdu", "failed"), thenRuns}, "cannot be fenced", "is being fenced"},
		"restored, bad device":    {[]change{doubt, restored("failed")}, "may still be running.*operator's directory gulm_tool ack", "no locks"},
		"restored, alone": {
			[]change{leases, doubt, down(1), down(2), noVote(1), noVote(2), adding, absent("lk1"), absent("fs4")},
			"start the missing lock servers.*1 of 3", "One more failure|daemon|wait",
		},
	} {
		answers := healthy()
		for _, change := range c.changes {
			change(answers, answers[0].Status)
		}
		if text := screen(answers); !regexp.MustCompile("(?s)"+c.want).MatchString(text) || regexp.MustCompile("(?s)"+c.wrong).MatchString(text) {
			t.Errorf("%s: want %q without %q:\n%s", name, c.want, c.wrong, text)
		}
	}
}

func TestLeasesOnly_noRuleReliesOnAFence(t *testing.T) {
	// These arise only from a fence method, or from a policy that such a cluster rejects.
	impossible := regexp.MustCompile(`^(fence_.*|power_.*|machine_off|server_off|login_delayed|not_returned|ahead_of_log|awaits_operator)$`)
	// An operator can pause fencing there too, and has to be told how to end that.
	pause := strings.NewReplacer("Fencing is paused", "", "gulm_tool fence resume", "")
	wrong := regexp.MustCompile(`(?i)fenc|keep their locks`)
	for _, leaseMs := range []int64{0, 30_000} {
		var found []string
		for _, kind := range diagnosis.Kinds() {
			for _, age := range []time.Duration{0, time.Hour} {
				answers := healthy()
				answers[0].Status.ClusterLeaseMs, answers[0].Status.Waits = leaseMs, []*gulmv1.Wait{kind.Wait("", age)}
				possible := kind.Level() != diagnosis.Well && !impossible.MatchString(string(kind))
				if text := screen(answers); possible && wrong.MatchString(pause.Replace(text)) {
					found = append(found, text)
				}
			}
		}
		if (len(found) > 0) != (leaseMs == 0) {
			t.Errorf("with a lease of %d ms:\n%s", leaseMs, found)
		}
	}
}

func TestContradictions_aFullDiskStoresNoTerm(t *testing.T) {
	const sentence = "different masters in term 3"
	answers := healthy()
	answers[1].Status.Term = 3
	answers[2].Status.Term, answers[2].Status.Master = 3, "lk2"
	if text := screen(answers); !strings.Contains(text, sentence) {
		t.Errorf("with sound disks: %s", text)
	}
	report(&answers[1], &answers[1], diagnosis.KindDiskFull)
	if text := screen(answers); strings.Contains(text, sentence) {
		t.Errorf("with a full disk: %s", text)
	}
}

func TestMissingServers_oneThatIsDownHidesNoOther(t *testing.T) {
	const sentence = "Lock server lk3 is running, but not taking part."
	answers := healthy()
	answers[2].Status.Quorate = false
	if text := screen(answers); !strings.Contains(text, "lk3 is not ready yet") || strings.Contains(text, sentence) {
		t.Errorf("alone: %s", text)
	}
	stop(&answers[1], syscall.ECONNREFUSED)
	if text := screen(answers); !strings.Contains(text, "lk2 is down") || !strings.Contains(text, sentence) {
		t.Errorf("beside one that is down: %s", text)
	}
}
