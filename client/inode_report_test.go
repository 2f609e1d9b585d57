package client

import (
	"testing"

	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/machine"
)

func TestReport_CarriesValueAndResult(t *testing.T) {
	for _, x := range []struct {
		lock          locks.InodeLock
		sent, outcome string
	}{
		{locks.InodeLock{Value: []byte("v")}, "LOCK EX writes", "GRANTED"},
		{locks.InodeLock{ValueInvalid: true}, "LOCK EX spoils", "NOTED"},
		{locks.InodeLock{}, "LOCK EX", "REFUSED"},
	} {
		withScript(t, func(t *testing.T, s *script) {
			result := make(chan error, 1)
			x.lock.Number, x.lock.Name, x.lock.Mode = machine.FirstOwnNumber|1, "x", lockstate.EX
			Internal().Kernel(s.ls).Report(x.lock, func(err error) { result <- err })
			s.wantSent(x.sent)
			s.accept("replies {seq: 2 outcome: OUTCOME_" + x.outcome + "}")
			wantEqual(t, "failed", <-result != nil, x.outcome == "REFUSED")
		})
	}
}
