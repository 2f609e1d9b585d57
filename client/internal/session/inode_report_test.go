package session

import (
	"testing"

	"lock_gulmd/client/internal/lockstate"
)

func TestReport_CarriesValueAndResult(t *testing.T) {
	for _, x := range []struct {
		lock          InodeLock
		sent, outcome string
	}{
		{InodeLock{Value: []byte("v")}, "LOCK EX writes", "GRANTED"},
		{InodeLock{ValueInvalid: true}, "LOCK EX spoils", "NOTED"},
		{InodeLock{}, "LOCK EX", "REFUSED"},
	} {
		withScript(t, func(t *testing.T, s *script) {
			result := make(chan error, 1)
			x.lock.Number, x.lock.Name, x.lock.Mode = FirstOwnNumber|1, "x", lockstate.EX
			s.ls.Kernel().Report(x.lock, func(err error) { result <- err })
			s.wantSent(x.sent)
			s.accept("replies {seq: 2 outcome: OUTCOME_" + x.outcome + "}")
			wantEqual(t, "failed", <-result != nil, x.outcome == "REFUSED")
		})
	}
}
