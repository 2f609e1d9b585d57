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
	for wait, want := range map[string]string{"server lk3 to answer": "correct their addresses", "the data directory is empty": "mount the right disk"} {
		answers := healthy()
		for i, a := range answers {
			answers[i].Status = &gulmv1.StatusReply{Server: a.Name, Quorum: 2, Waits: []*gulmv1.Wait{diagnosis.KindEmptyDirectory.Wait(wait, 0)}}
		}
		stop(&answers[2], errors.New("no route to host"))
		if got := fmt.Sprintf("%+v", diagnosis.New(answers).Problems(time.Now())); !strings.Contains(got, want) {
			t.Errorf("%s: %s", wait, got)
		}
	}
}
