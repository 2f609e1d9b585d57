//go:build e2e

package logloss_test

import (
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestMain(m *testing.M) {
	if !proctest.Full() { // at full size the heap is too large to collect less often
		proctest.TuneForSimulation()
	}
	m.Run()
}
