package diagnosis_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

func TestPower_OnlyASilentMachineIsCalledOff(t *testing.T) {
	for _, c := range []struct {
		kind          diagnosis.Kind
		machine, want string
	}{
		{diagnosis.KindPowerOnFailed, "lk2", "lk2 runs, but one of its outlets may still be off"},
		{diagnosis.KindPowerOn, "lk2", "An outlet of lk2 may be off"},
		{diagnosis.KindMachineOff, "lk2", "All is well"},
		{diagnosis.KindPowerOnFailed, "fs03", "fs03 may be off after its fence"},
		{diagnosis.KindMachineOff, "fs03", "fs03 is off after its fence"},
	} {
		answers := healthy()
		answers[0].Status.Waits = []*gulmv1.Wait{{Kind: string(c.kind), Node: c.machine}}
		if got := headline(answers).Title; !strings.HasPrefix(got, c.want) {
			t.Errorf("%s of %s: %s", c.kind, c.machine, got)
		}
	}
}

func TestPower_ServerThatOnlyTheMasterHearsRuns(t *testing.T) {
	answers := healthy()
	answers[0].Status.Waits = []*gulmv1.Wait{{Kind: string(diagnosis.KindPowerOnFailed), Node: "lk2"}}
	stop(&answers[1], context.DeadlineExceeded)
	all := diagnosis.New(answers).All(time.Now())
	if !slices.ContainsFunc(all, func(p diagnosis.Problem) bool { return p.Kind == diagnosis.KindFeedOff }) {
		t.Errorf("%+v", all)
	}
}
