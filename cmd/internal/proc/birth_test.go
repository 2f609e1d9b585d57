//go:build e2e

package proc

import (
	"testing"

	"lock_gulmd/client/jobtree"
)

func TestBirthMark_DividesOneTickByPID(t *testing.T) {
	mark := BirthMark{ticks: 10, lastPID: 100}
	for p, older := range map[jobtree.Process]bool{
		{Started: 9, PID: 200}: true, {Started: 10, PID: 100}: true, {Started: 10, PID: 101}: false, {Started: 11, PID: 50}: false,
	} {
		if mark.IsAfter(p) != older {
			t.Errorf("%+v is older: %v", p, !older)
		}
	}
}
