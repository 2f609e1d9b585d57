package diagnosis

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestFact_KnowsEveryPlaceholder(t *testing.T) {
	causes, err := os.ReadFile("causes.go")
	if err != nil {
		t.Fatal(err)
	}
	_, constants, _ := strings.Cut(string(causes), "const (")
	for line := range strings.Lines(constants) {
		if said := Cause(line).Of("n1"); strings.Contains(said, "<nil>") {
			t.Errorf("unknown placeholder in %s", line)
		}
	}
	for kind, r := range rules {
		if said := (Fact{Kind: kind}).String(); strings.Contains(said, "<nil>") {
			t.Errorf("unknown placeholder in %s", r.detail)
		}
	}
}

func TestFact_Wait(t *testing.T) {
	for want, f := range map[string]Fact{
		"lock server lk2 to replicate the log: it stays at 7 of 9": {Kind: KindLagging, Server: "lk2", Count: 7, Limit: 9, Age: time.Second},
		"server lk4 to be added: no answer":                        {Kind: KindServerChange, Cause: ServerToAdd, StepServer: "lk4", Report: "no answer"},
		"only a report":                                            {Kind: KindPathDown, Report: "only a report"},
		`node n1 reports for lockspace "{node}": {server}`:         {Kind: KindNodeDLM, Cause: NodeReportsFor, Node: "n1", Lockspace: "{node}", Report: "{server}"},
	} {
		w := f.Wait()
		if w.GetText() != want || Kind(w.GetKind()) != f.Kind || w.GetServer() != f.Server || w.GetNode() != f.Node || ageOf(w) != f.Age {
			t.Errorf("got %v, want the text %q", w, want)
		}
	}
}
