package diagnosis_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

func TestBootstrap_MissingServerIsNoDiskFault(t *testing.T) {
	for step, want := range map[string]string{"answer": "correct their addresses", "": "mount the right disk"} {
		answers := healthy()
		for i, a := range answers {
			wait := diagnosis.KindEmptyDirectory.Wait("the data directory is empty", 0)
			wait.Step = step
			answers[i].Status = &gulmv1.StatusReply{Server: a.Name, Quorum: 2, Waits: []*gulmv1.Wait{wait}}
		}
		stop(&answers[2], errors.New("no route to host"))
		if got := fmt.Sprintf("%+v", diagnosis.New(answers).Problems(time.Now())); !strings.Contains(got, want) {
			t.Errorf("step %q: %s", step, got)
		}
	}
}

func TestBootstrap_NeedsNoSentenceOfAServerThatSendsFields(t *testing.T) {
	answers := healthy()
	for i, a := range answers {
		wait := diagnosis.KindEmptyDirectory.Wait("reworded", 0)
		wait.Step, wait.StepServer = "answer", "lk3"
		answers[i].Status = &gulmv1.StatusReply{Server: a.Name, Quorum: 2, Waits: []*gulmv1.Wait{wait}}
	}
	stop(&answers[2], errors.New("no route to host"))
	want := func(text string) {
		t.Helper()
		if got := fmt.Sprintf("%+v", diagnosis.New(answers).Problems(time.Now())); !strings.Contains(got, text) {
			t.Errorf("no %q in %s", text, got)
		}
	}
	want("correct their addresses")
	answers[1].Status.Refusals, answers[1].Status.RefusalReasons = []string{"reworded"}, map[string]string{"lk1": "their files differ"}
	want("lk1 and lk2: their files differ")
}
