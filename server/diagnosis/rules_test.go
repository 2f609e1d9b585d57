package diagnosis_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

func headline(answers []diagnosis.Answer) diagnosis.Problem {
	return diagnosis.New(answers).Problems(time.Now())[0]
}

// TestKinds_haveRules: every constant of the type has a row, and only contention is healthy.
func TestKinds_haveRules(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	var declared []diagnosis.Kind
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`\bKind\w+\s+(?:Kind\s+)?= "(\w+)"`).FindAllSubmatch(source, -1) {
			declared = append(declared, diagnosis.Kind(m[1]))
		}
	}
	if slices.Sort(declared); !slices.Equal(declared, diagnosis.Kinds()) {
		t.Errorf("declared:   %v\nwith a row: %v", declared, diagnosis.Kinds())
	}

	for _, kind := range diagnosis.Kinds() {
		answers := healthy()
		answers[0].Status.Waits = []*gulmv1.Wait{kind.Wait("something", 24*time.Hour)}
		p := headline(answers)
		switch {
		case (p.Level == diagnosis.Well) != (kind == diagnosis.KindContention):
			t.Errorf("%s has the level %s", kind, p.Level.Word())
		case regexp.MustCompile(`^[a-z]`).MatchString(p.Title) && kind != diagnosis.KindNodeFcntl:
			t.Errorf("%s begins in lower case: %s", kind, p.Title)
		case p.Level >= diagnosis.Warning && p.Remedy == "":
			t.Errorf("%s has no remedy", kind)
		case p.Level == diagnosis.Handled && !slices.Contains(endsAtDeadline, kind):
			t.Errorf("%s still says %q after a day", kind, p.Title)
		}
	}
}

// endsAtDeadline are the kinds that never rise: a timer ends them, or another problem names their cause.
var endsAtDeadline = []diagnosis.Kind{diagnosis.KindElectionDelayed, diagnosis.KindLease, diagnosis.KindNotReturned, diagnosis.KindFencePaused}

func TestWaits_unknownKindIsAWarning(t *testing.T) {
	answers := healthy()
	answers[0].Status.Waits = []*gulmv1.Wait{{Kind: "of_next_year", Text: "état {node}"}}
	if p := headline(answers); p.Level != diagnosis.Warning || p.Kind != diagnosis.KindUnknown || p.Effect != "État {node}." {
		t.Errorf("%+v", p)
	}
}

// TestWaits_ofStandby: what a standby says about itself counts, its view of the cluster does not.
func TestWaits_ofStandby(t *testing.T) {
	answers := healthy()
	w := diagnosis.KindMaxLocks.Wait("an old view", 0)
	answers[1].Status.Waits = []*gulmv1.Wait{w}
	if p := headline(answers); p.Level != diagnosis.Well {
		t.Errorf("%+v", p)
	}
	w.Kind, w.Server = string(diagnosis.KindConnectionLimit), "lk2"
	if p := headline(answers); p.Kind != diagnosis.KindConnectionLimit {
		t.Errorf("%+v", p)
	}
	stop(&answers[1], errors.New("no answer"))
	if p := headline(answers); p.Kind != diagnosis.KindServerUnknown {
		t.Errorf("without its answer: %+v", p)
	}
}

// TestProblems_manyKeepTheService: the exit status does not depend on how many problems are listed.
func TestProblems_manyKeepTheService(t *testing.T) {
	answers := healthy()
	for i := range 30 {
		w := diagnosis.KindNodeRestart.Wait("x", 0)
		w.Node = fmt.Sprint("n", i)
		answers[0].Status.Waits = append(answers[0].Status.Waits, w)
	}
	answers[2].Status.Quorate = false
	got := diagnosis.New(answers).Problems(time.Now())
	if last := got[len(got)-1]; len(got) != 21 || last.Service != diagnosis.NotRedundant {
		t.Errorf("%d problems, the last is %+v", len(got), last)
	}
}

// TestProblems_longElection: "wait some seconds" does not stay.
func TestProblems_longElection(t *testing.T) {
	answers := healthy()
	for _, a := range answers {
		a.Status.Role, a.Status.Quorate = gulmv1.ServerRole_SERVER_ROLE_PENDING, false
		a.Status.Waits = []*gulmv1.Wait{diagnosis.KindQuorum.Wait("quorum", time.Minute)}
	}
	if got := diagnosis.New(answers).Problems(time.Now()); len(got) != 1 || got[0].Kind != diagnosis.KindElection || got[0].Level != diagnosis.Stopped {
		t.Errorf("%+v", got)
	}
}

func TestProblems_electionIsLongIfTheOthersAreNoQuorum(t *testing.T) {
	for odd := range healthy() {
		for others, want := range map[time.Duration]diagnosis.Level{time.Minute: diagnosis.Stopped, time.Second: diagnosis.Handled} {
			answers := healthy()
			for _, a := range answers {
				a.Status.Role, a.Status.Quorate = gulmv1.ServerRole_SERVER_ROLE_PENDING, false
				a.Status.Waits = []*gulmv1.Wait{diagnosis.KindQuorum.Wait("quorum", others)}
			}
			answers[odd].Status.Waits[0].AgeMs = (time.Minute - others).Milliseconds()
			c := diagnosis.New(answers)
			if c.Best == answers[odd].Status {
				want = diagnosis.Stopped
			}
			if got := c.Problems(time.Now()); got[0].Level != want {
				t.Errorf("all but server %d wait for %v: %+v", odd, others, got)
			}
		}
	}
}

// TestProblems_electionIsLongIfTheTakeoverIs: the standbys of a master that cannot commit have no wait of their own.
func TestProblems_electionIsLongIfTheTakeoverIs(t *testing.T) {
	for elected := range healthy() {
		for age, want := range map[time.Duration]diagnosis.Level{time.Minute: diagnosis.Stopped, time.Second: diagnosis.Handled} {
			answers := healthy()
			for _, a := range answers {
				a.Status.Role = gulmv1.ServerRole_SERVER_ROLE_STANDBY
			}
			answers[elected].Status.Role = gulmv1.ServerRole_SERVER_ROLE_ARBITRATING
			answers[elected].Status.Waits = []*gulmv1.Wait{diagnosis.KindTakeover.Wait("takeover", age)}
			if got := headline(answers); got.Level != want {
				t.Errorf("server %d takes over for %v: %+v", elected, age, got)
			}
		}
	}
}

// TestProblems_nodeDaemonWithoutStream: its session is unimportant, but what it waits for is unknown without a stream.
// Its applications have none of their own while they are stopped.
func TestProblems_nodeDaemonWithoutStream(t *testing.T) {
	answers := healthy()
	daemon := &gulmv1.Session{Session: 1, Unimportant: true, Attached: true}
	answers[0].Status.Nodes[0].Sessions = []*gulmv1.Session{daemon, {Session: 2, Program: &gulmv1.Program{Daemon: 1}}}
	if p := headline(answers); p.Level != diagnosis.Well {
		t.Errorf("with a stream: %+v", p)
	}
	daemon.Attached = false
	if p := headline(answers); p.Kind != diagnosis.KindSilent {
		t.Errorf("without a stream: %+v", p)
	}
}
